import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Threading

/// Reports the states of the directory's lists in this member's replica, also while no request uses them.
package struct DirectoryMonitor: Sendable {
    private static let interval = Duration.seconds(10)

    private let partition: Partition

    package init(records: any RecordService, settings: DatabaseSettings) {
        partition = Database(records: records, settings: settings).passingHolds.replica
    }

    /// Until the task is cancelled.
    package func run() async {
        let settings = partition.db.settings
        guard settings.directoryBase == settings.mount, partition.number == PartitionLayout.first
        else { return }
        var (directory, revisions) = (OrganisationDirectory(), [Revision]())
        while !Task.isCancelled {
            // Other metrics report a replica that cannot be read.
            if let records = try? await read(), records.map(\.modRevision) != revisions {
                (directory, revisions) = (
                    DirectoryCopy(records).directory, records.map(\.modRevision)
                )
            }
            var states = directory.lists.mapValues { $0.state(at: wallClockMicroseconds()) }
            for kind in directory.damaged { states[kind] = "damaged" }
            settings.metrics.directoryStates.withLock { [states] in $0 = states }
            try? await Task.sleep(for: Self.interval)
        }
        settings.metrics.directoryStates.withLock { $0 = [:] }
    }

    private func read() async throws -> [Record] {
        try await partition.withReader(linearizable: false) { reader in
            var records: [Record] = []
            try reader.forEachRecord(in: .prefix(OrganisationList.keyPrefix)) {
                records.append($0)
                return true
            }
            return (records, 0)
        }
    }
}
