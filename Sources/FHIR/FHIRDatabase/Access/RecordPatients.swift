import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// The patients that the audit log names for a resource that is written outside the FHIR port, by a revert.
package enum RecordPatients {
    /// - Parameter value: the version that the write stores; nil for a deletion. The version that it replaces counts too.
    /// - Returns: nil if the key is not a resource's.
    @Sendable package static func ids(of key: Bytes, value: Bytes?, in reader: RecordReader) throws
        -> (ids: [String], omission: String?)?
    {
        guard ResourceKey(key) != nil else { return nil }
        var clues = PatientClues()
        clues.add(resource: String(decoding: key, as: UTF8.self))
        if let tree = value.flatMap({ try? JSONParser.parse($0) })?.object {
            clues.add(tree, key: key)
        }
        let view = try SearchView(reader)
        defer { withExtendedLifetime(view) {} }
        let found: FoundPatients
        do {
            found = try view.patientRecords.patients(from: clues)
        } catch let error as SearchError where error.kind == .indexing {
            // A recovery cannot wait for the index.
            found = try view.patientRecords.patients(from: clues, withReferrers: false)
        }
        // A referrer, or the Patient with an NHS number, may be in another partition.
        let isPartial =
            reader.keyspace.isShard && RecordTypes.personal.contains(ResourceKey(key)?.type ?? "")
        return (
            found.ids, found.omission ?? (isPartial ? "only \(reader.keyspace) was searched" : nil)
        )
    }
}
