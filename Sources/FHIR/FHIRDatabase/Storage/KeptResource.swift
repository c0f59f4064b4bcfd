import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// A resource as it is kept: one record with key `Type/id`, whose value is the resource's JSON with
/// its id and without `meta.versionId` and `meta.lastUpdated`, which are those of the record.
package struct KeptResource: Sendable {
    package let type: String
    package let id: String
    package let key: Bytes
    private(set) var filing: Filing
    package var tree: JSONObject {
        get { filing.tree }
        set { filing = Filing(newValue) }
    }
    /// `put(at:)` derives those of `RecordTerms` again.
    package var terms: [IndexTerm]
    /// The number of the bundle entry that writes it.
    package var entry: Int?
    package let method: FHIRMethod
    /// The server chose the id, and the write has a compare that it is unused.
    package var hasNewID = false
    /// The server made it from the stored version, as for a patch.
    package var isEdit: Bool {
        didSet {
            guard isEdit else { return }
            Self.removeOrigin(from: &tree)
            keepsLabels = false
        }
    }
    /// The stored security labels and tags are merged with its own.
    package var keepsLabels: Bool
    let sentMeta: JSONObject?

    /// The term that records a POST or a PATCH for the history. A version without it was written by PUT.
    package static let methodTerm = Bytes("_method".utf8)

    func located(_ failure: FHIRFailure) -> FHIRFailure { entry.map(failure.at(entry:)) ?? failure }

    package static func key(_ type: String, _ id: String) -> Bytes {
        var key = Bytes()
        key.reserveCapacity(type.utf8.count + 1 + id.utf8.count)
        key += type.utf8
        key.append(UInt8(ascii: "/"))
        key += id.utf8
        return key
    }

    package func put(at level: ClusterLevel) -> PutRequest {
        let terms: [IndexTerm] =
            (terms.filter { !RecordTerms.isDerived($0, of: key) }
            + RecordTerms.of(tree, type: type, id: id, level: level)).sortedWithoutDuplicates()
        let value = JSONValue.object(tree).serialized()
        return PutRequest(
            key: key, value: value, wantsPrevious: true, terms: terms,
            checksum: RecordChecksum.of(key: key, value: value, contentType: Bytes(), terms: terms))
    }

    /// Takes a resource that a client sent.
    ///
    /// - Parameter id: the one it gets, whatever its own was.
    package init(_ resource: JSONValue, type: String, id: String, method: FHIRMethod)
        throws(FHIRFailure)
    {
        guard ResourceID.isValid(id) else {
            throw FHIRFailure(
                .invalidRequest, .value,
                "Not a FHIR id: 1 to \(ResourceID.charactersMax) of A-Z a-z 0-9 - . are allowed",
                expression: "id")
        }
        self.type = type
        self.id = id
        key = Self.key(type, id)
        self.method = method
        isEdit = method == .patch
        sentMeta = resource["meta"]?.object
        keepsLabels = method == .put && !Self.isMigrated(sentMeta)
        var tree = try Self.checked(resource, type: type)
        tree.set("id", to: .string(id), after: "resourceType")
        if isEdit || tree["meta"]?["lastUpdated"] != nil { Self.removeOrigin(from: &tree) }
        if let meta = tree["meta"] {
            guard case .object(var members) = meta else {
                throw FHIRFailure(
                    .invalidRequest, .structure, "meta is not an object", expression: "meta")
            }
            let before = members.members.count
            members["versionId"] = nil
            members["lastUpdated"] = nil
            // A read adds these tags to a held, marked or doubtful resource.
            let tags = members["tag"]?.array ?? []
            let kept = tags.filter {
                $0["system"] != "urn:spine:recovery"
                    || !["held", "invalidation", "notice", "unchecked"].contains(
                        $0["code"]?.string ?? "")
                        && RecoveryHold.Reason(rawValue: $0["code"]?.string ?? "")?.isMark != true
            }
            if kept.count < tags.count { members["tag"] = kept.isEmpty ? nil : .array(kept) }
            if members.members.count < before || kept.count < tags.count {
                tree["meta"] = members.members.isEmpty ? nil : .object(members)
            }
        }
        filing = Filing(tree)
        if let token = RecordTerms.identifiers(of: tree, type: type).first(where: { !$0.isValid }) {
            throw Self.failure(token)
        }
        terms =
            method == .put
            ? [] : [IndexTerm(name: Self.methodTerm, value: Bytes(method.rawValue.utf8))]
    }

    private static let originURL: JSONValue = "urn:spine:migration"

    /// A migration copies each version exactly, also after a deletion, which If-Match cannot name. No read gives this `meta`.
    static func isMigrated(_ meta: JSONObject?) -> Bool {
        meta?["versionId"] == "0"
            && meta?["extension"]?.array?.contains { $0["url"] == originURL } == true
    }

    /// `spinectl fhir migrate` records a version's id and time at its source, which are not those of a version made from it.
    private static func removeOrigin(from tree: inout JSONObject) {
        guard var meta = tree["meta"]?.object, let all = meta["extension"]?.array else { return }
        let kept = all.filter { $0["url"] != originURL }
        guard kept.count < all.count else { return }
        meta["extension"] = kept.isEmpty ? nil : .array(kept)
        tree["meta"] = meta.members.isEmpty ? nil : .object(meta)
    }

    /// The resource as an object of the type; `id`, when it is there, a string.
    package static func checked(_ resource: JSONValue, type: String) throws(FHIRFailure)
        -> JSONObject
    {
        guard case .object(let tree) = resource else {
            throw FHIRFailure(.invalidRequest, .structure, "The resource must be a JSON object")
        }
        guard let named = tree["resourceType"]?.string else {
            throw FHIRFailure(
                .invalidRequest, .required, "The resource has no resourceType",
                expression: "resourceType")
        }
        if named != type {
            throw FHIRFailure(
                .invalidRequest, .value, "The resource's resourceType is not \(type)",
                expression: "resourceType")
        }
        if let id = tree["id"], id.string == nil {
            throw FHIRFailure(.invalidRequest, .value, "id is not a string", expression: "id")
        }
        return tree
    }

    private static func failure(_ token: RecordTerms.Token) -> FHIRFailure {
        token.bytes > RecordTerms.tokenBytesMax
            ? FHIRFailure(
                .brokenRule, .tooLong,
                "System and value of search parameter 'identifier' have \(token.bytes) bytes, the limit is "
                    + "\(RecordTerms.tokenBytesMax)")
            : FHIRFailure(
                .brokenRule, .value,
                "The value for search parameter 'identifier' contains the character U+0000. Remove it"
            )
    }

    /// The resource as clients get it.
    package static func rendered(
        _ tree: JSONObject, version: Revision, timestamp: HybridTimestamp
    ) -> JSONValue {
        var tree = SubscriptionSecrets.masked(tree)
        var meta = tree["meta"]?.object ?? JSONObject()
        meta.set("versionId", to: .string(String(version.rawValue)), after: nil)
        let instant = Moment.instant(microseconds: timestamp.microseconds)
        meta.set("lastUpdated", to: .string(instant), after: "versionId")
        tree.set("meta", to: .object(meta), after: "id")
        return .object(tree)
    }

    /// - Throws: `noLongerKept` if the record is not a resource, `fault` if it is damaged.
    package static func rendered(_ record: Record) throws(FHIRFailure) -> JSONValue {
        guard let stored = try StoredResource(record) else {
            throw StoredResource.overwritten(record)
        }
        return stored.rendered
    }
}

/// The verb of a request, which a version records for its history.
package enum FHIRMethod: String, Sendable {
    case get = "GET"
    case post = "POST"
    case put = "PUT"
    case delete = "DELETE"
    case patch = "PATCH"
}
