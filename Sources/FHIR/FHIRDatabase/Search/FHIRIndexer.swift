import FHIRSearch
import JSON
import Logging
import Primitives
import RecordModel
import RecordStore

/// Keeps the search index complete. It runs on every node: the leader proposes the steps, and the others only follow
/// the index's definition.
package struct FHIRIndexer: Sendable {
    private static let interval: Duration = .milliseconds(200)
    private static let retryInterval: Duration = .seconds(1)
    private static let definitionInterval: Duration = .seconds(2)

    private let partition: Partition
    private let logger: Logger

    package init(records: any RecordService, settings: DatabaseSettings, logger: Logger) {
        partition = Database(records: records, settings: settings).passingHolds.replica
        self.logger = logger
    }

    /// Until the task is cancelled.
    package func run() async {
        var idleAt: RecordServiceStatus?
        var pause = Duration.zero
        var definitions: SharedDefinitions?
        let gauge = partition.db.settings.metrics.groupsWithHolds
        var counted = 0 { didSet { gauge.add(counted - oldValue) } }
        defer { counted = 0 }
        while (try? await Task.sleep(for: pause)) != nil {
            pause = Self.interval
            counted = partition.caches.hasHolds ? 1 : 0
            let status = partition.records.status
            // A failure shows in the next step. This also keeps a copy ready for a loss of the first partition.
            let shared = try? await partition.db.settings.partitioned?.definitions.current(
                partition.db, ageMax: Self.definitionInterval)
            if shared !== definitions { (definitions, idleAt) = (shared, nil) }
            guard status.supportsDerivedIndex, status != idleAt else { continue }
            let start = ContinuousClock.now
            do {
                // Resting as long as a step took leaves half of the time to clients.
                if try await step() { pause = ContinuousClock.now - start } else { idleAt = status }
            } catch {
                logger.debug(
                    "FHIR indexing will be retried", metadata: ["cause": "\(error.diagnostics)"])
                pause = Self.retryInterval
            }
        }
    }

    /// - Returns: false if there was nothing to do on this node.
    package func step(recordsMax: Int = Reindexing.recordsMax) async throws(FHIRFailure) -> Bool {
        let status = partition.records.status
        let command = try await partition.withView(linearizable: false) {
            partition.caches.hasHolds = try $0.reader.hasHolds()
            if $0.isIndexed, $0.partitions == nil {
                try partition.caches.uniqueParameters(in: $0, rereading: true)
            }
            return status.isLeader
                ? try Reindexing.nextCommand(
                    $0, level: status.clusterLevel, zone: partition.db.settings.zone,
                    recordsMax: recordsMax)
                : nil
        }
        guard let command else {
            if status.isLeader, partition.caches.hasHolds {
                try await partition.removeUnusedHoldMarker()
            }
            return false
        }
        _ = try await partition.submit(command)
        switch command {
        case .begin: logger.info("FHIR indexing started")
        case .step(_, _, let advance?) where advance.to == nil:
            logger.info("FHIR indexing finished")
        case .step, .txn: break
        }
        return true
    }
}
