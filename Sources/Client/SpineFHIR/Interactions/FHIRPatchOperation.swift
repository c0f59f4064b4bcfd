/// One operation of a JSON Patch (RFC 6902). A path is a JSON Pointer, such as `/name/0/family`.
public struct FHIRPatchOperation: Sendable, Equatable {
    static let mediaType = "application/json-patch+json"

    let json: FHIRJSON

    private init(_ operation: FHIRJSON, _ path: String, _ value: FHIRJSON = .null) {
        json = ["op": operation, "path": FHIRJSON(path), "value": value]
    }

    /// Sets a member, or inserts into an array. The index `-` appends.
    public static func add(_ path: String, _ value: FHIRJSON) -> Self { Self("add", path, value) }

    /// Changes an element that exists.
    public static func replace(_ path: String, _ value: FHIRJSON) -> Self {
        Self("replace", path, value)
    }

    /// Removes an element that exists.
    public static func remove(_ path: String) -> Self { Self("remove", path) }

    /// Fails the whole patch unless the element has this value.
    public static func test(_ path: String, _ value: FHIRJSON) -> Self { Self("test", path, value) }
}
