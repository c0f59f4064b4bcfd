import JSON

@testable import FHIRTerminology

extension OperationParameters {
    init(query: [(name: String, value: String)]) {
        self.init(query.map { ($0.name, .string($0.value)) })
    }

    /// Reads the `value[x]` or `resource` of each parameter of a Parameters resource.
    init(resource: JSONValue) throws(TerminologyError) {
        guard resource["resourceType"] == "Parameters",
            let list = (resource["parameter"] ?? []).array
        else { throw TerminologyError(.invalid, "The body must be a Parameters resource.") }
        let entries: [(name: String, value: JSONValue)] = try list.map {
            entry throws(TerminologyError) in
            guard let name = entry["name"]?.string,
                let value = entry.choice("value")?.value ?? entry["resource"]
            else {
                throw TerminologyError(
                    .invalid, "Each parameter needs a name, and a value or a resource.")
            }
            return (name, value)
        }
        self.init(entries)
    }
}
