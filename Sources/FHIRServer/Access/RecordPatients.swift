import FHIRCore
import JSON
import Primitives

/// The patients that the audit log names for a resource that is written outside the FHIR port, by a revert.
package enum RecordPatients {
    /// - Parameter values: the stored versions that the write replaces and creates.
    /// - Returns: nil if the key is not a resource's.
    @Sendable package static func ids(of key: Bytes, values: [Bytes]) -> Set<String>? {
        guard let resource = ResourceKey(key) else { return nil }
        var ids: Set<String> = resource.type == "Patient" ? [resource.id] : []
        for value in values {
            guard let tree = (try? JSONParser.parse(value))?.object else { continue }
            ids.formUnion(PatientReferences.ids(in: tree))
        }
        return ids
    }
}
