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

    private let service: FHIRService
    private let logger: Logger

    package init(records: any RecordService, settings: FHIRServerSettings, logger: Logger) {
        service = FHIRService(records: records, settings: settings, newID: randomResourceID)
        self.logger = logger
    }

    /// Until the task is cancelled.
    package func run() async {
        var idleAt: RecordServiceStatus?
        var pause = Duration.zero
        while (try? await Task.sleep(for: pause)) != nil {
            pause = Self.interval
            let status = service.records.status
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
        let status = service.records.status
        let command = try await service.withView(linearizable: false) {
            if $0.isIndexed {
                try service.settings.caches.uniqueParameters(in: $0, rereading: true)
            }
            return status.isLeader
                ? try Reindexing.nextCommand(
                    $0, level: status.clusterLevel, zone: service.settings.zone,
                    recordsMax: recordsMax)
                : nil
        }
        guard let command else { return false }
        _ = try await service.submit(command)
        switch command {
        case .begin: logger.info("FHIR indexing started")
        case .step(_, _, let advance?) where advance.to == nil:
            logger.info("FHIR indexing finished")
        case .step, .txn: break
        }
        return true
    }
}

extension FHIRService {
    /// `$reindex`: POST starts a pass over all records, and both methods report the progress.
    func reindex(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(only: [])
        if call.request.method == .post {
            guard records.status.supportsDerivedIndex else {
                throw FHIRFailure(
                    503, .transient,
                    "The search index needs cluster level 2 (spinectl upgrade status)")
            }
            let begin = try await withView {
                try Reindexing.nextCommand(
                    $0, level: records.status.clusterLevel, zone: settings.zone, restart: true)
            }
            if let begin { _ = try await submit(begin) }
        }
        let progress: JSONValue = try await withView { view in
            let pending = try view.reader.unindexedKeys(prefix: [], oversized: false, limit: 1)
            let isComplete =
                view.indexState?.cursor == nil && pending.isEmpty
                && view.definition?.isOutdated(at: records.status.clusterLevel) != true
                && (view.hasLocalDateTerms || records.status.clusterLevel < .three)
            let status =
                view.indexState == nil ? "not-started" : isComplete ? "complete" : "in-progress"
            let total = try view.reader.range(RangeRequest(range: .everything, countOnly: true))
                .count
            return [
                ["name": "status", "valueCode": .string(status)],
                ["name": "searchable", "valueBoolean": .bool(view.isIndexed)],
                ["name": "visited", "valueDecimal": .number("\(view.indexState?.visited ?? 0)")],
                ["name": "records", "valueDecimal": .number("\(total)")],
            ]
        }
        return FHIRAnswer(
            status: call.request.method == .post ? 202 : 200,
            body: ["resourceType": "Parameters", "parameter": progress])
    }
}
