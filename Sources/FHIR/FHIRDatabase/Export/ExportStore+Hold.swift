import FHIRSearch
import Primitives
import RecordModel
import RecordStore

extension ExportStore {
    /// All exports of a base share it: a keyspace has few holds, and backups need some.
    static let exportHoldName = Bytes("fhir-export".utf8)

    /// Makes the hold match the open exports. Another node may do the same from an older state, so each change is checked.
    ///
    /// - Returns: a warning for the client if that failed. The export itself has been started or cancelled.
    func updateExportHold() async -> String? {
        do throws(FHIRFailure) {
            let _: Bool = try await db.transact(retries: db.limits.rereadsMax) {
                guard
                    let command = try await partition.withReader({ (try exportHoldCommand($0), 0) })
                else { return true }
                do throws(RecordServiceError) {
                    try await partition.records.retain(command)
                } catch {
                    guard error == .refused(.holdNotFound) else { throw FHIRFailure(error) }
                }
                return nil
            }
            return nil
        } catch {
            return "The retention hold of the exports was not updated: "
                + error.diagnostics.replacing("\"", with: "'")
        }
    }

    /// nil if the hold is right.
    private func exportHoldCommand(_ reader: RecordReader) throws -> RetentionCommand? {
        let now = reader.newestTimestamp.microseconds
        var needs: [(revision: Revision, expiry: UInt64)] = []
        try reader.forEachRecord(in: .prefix(ExportJob.keyPrefix)) { record in
            if exportExpiry(record) > now, let job = ExportJob(id: "", decoding: record.value),
                job.hasHistory(in: reader)
            {
                needs.append(
                    (
                        job.oldestRevision(in: reader), exportExpiry(record)
                    ))
            }
            return needs.count < 2 * db.limits.exportsMax
        }
        let held = try reader.retentionStatus().holds.first { $0.name == Self.exportHoldName }
        guard let revision = needs.map(\.revision).min(), let expiry = needs.map(\.expiry).max()
        else {
            return held.map { .release(name: $0.name) }
        }
        if let held, held.revision == revision, held.expiry >= expiry { return nil }
        return .hold(
            name: Self.exportHoldName, revision: revision,
            seconds: Int64((expiry - now) / 1_000_000) + 1)
    }
}
