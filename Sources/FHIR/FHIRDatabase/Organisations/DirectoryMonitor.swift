import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// Reports the states of the directory's lists in this member's replica, also while no request uses them.
package struct DirectoryMonitor: Sendable {
    private static let interval = Duration.seconds(10)

    private let partition: Partition

    package init(records: any RecordService, settings: DatabaseSettings) {
        partition =
            Database(records: records, settings: settings, for: .server(.service)).passingHolds
            .replica
    }

    private var source: any OrganisationSource { partition.db.services.rules.organisations }

    /// Until the task is cancelled.
    package func run() async {
        let settings = partition.db.settings
        guard settings.directoryBase == settings.mount, partition.number == PartitionLayout.first
        else { return }
        while !Task.isCancelled {
            // Other metrics report a replica that cannot be read.
            if let records = try? await read() { source.replicaHolds(records) }
            try? await Task.sleep(for: Self.interval)
        }
        source.replicaHolds([])
    }

    private func read() async throws -> [Record] {
        try await partition.withReader(linearizable: false) { reader in
            var records: [Record] = []
            try reader.forEachRecord(in: .prefix(source.keyPrefix)) {
                records.append($0)
                return true
            }
            return (records, 0)
        }
    }
}
