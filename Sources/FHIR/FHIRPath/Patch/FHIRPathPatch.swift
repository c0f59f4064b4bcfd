import JSON

/// A FHIRPath Patch (R4 fhirpatch.html). The caller validates the result, and checks that its id
/// is unchanged.
package struct FHIRPathPatch: Sendable {
    private var operations: [PathOperation] = []

    package init(_ parameters: JSONValue) throws(PatchError) {
        guard parameters["resourceType"] == "Parameters" else {
            throw PatchError(.malformed, "a FHIRPath Patch must be a Parameters resource")
        }
        // A misspelled `parameter` must not pass as an empty patch.
        let known = ["resourceType", "parameter", "id", "meta", "language", "_id", "_language"]
        if let other = parameters.object?.members.first(where: { !known.contains($0.name) }) {
            throw PatchError(.malformed, "a FHIRPath Patch cannot have \(quoted(other.name))")
        }
        guard let items = (parameters["parameter"] ?? []).array else {
            throw PatchError(.malformed, "'parameter' must be an array")
        }
        try PatchLimits.check(operations: items.count)
        for (index, item) in items.enumerated() {
            do {
                operations.append(try PathOperation(item))
            } catch {
                throw error.inOperation(index)
            }
        }
    }

    /// Whether a path may depend on the value of a Binary's or an Attachment's `data`.
    package var readsContent: Bool {
        operations.contains { $0.path.steps.readsContent(isLocation: true) }
    }

    /// Applies all operations in order, or throws at the first that fails.
    package func applied(to resource: JSONValue) throws(PatchError) -> JSONValue {
        let share = PatchLimits.stepsMax / max(1, operations.count)
        var result = resource
        for (index, operation) in operations.enumerated() {
            do {
                result = try operation.applied(
                    to: result, stepLimit: min(share, FHIRPathLimits.stepsDefault))
            } catch {
                throw error.inOperation(index)
            }
        }
        return result
    }
}
