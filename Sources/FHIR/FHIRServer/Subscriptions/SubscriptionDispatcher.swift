import FHIRDatabase
import FHIRSearch
import Logging
import Primitives
import RecordModel
import ResourceLimits

/// Runs one task for each Subscription that is on, while this node leads the keyspace. So a slow endpoint delays only
/// its own notifications.
package struct SubscriptionDispatcher: Sendable {
    /// The shortest wait of a worker, so that it reads the changes of a busy base in batches.
    private static let waitMin: Duration = .milliseconds(50)
    private static let retryInterval: Duration = .seconds(1)

    private let replica: Partition
    private let settings: FHIRServerSettings
    private let client: any HookClient
    private let logger: Logger

    package init(
        records: any RecordService, settings: FHIRServerSettings, client: any HookClient,
        logger: Logger
    ) {
        replica =
            Database(records: records, settings: settings.database, for: .server(.subscriptions))
            .replica
        self.settings = settings
        self.client = client
        self.logger = logger
    }

    /// Until the task is cancelled.
    package func run() async {
        var workers: [String: Task<Void, Never>] = [:]
        let records = replica.records
        var pace = BusyPace()
        while !Task.isCancelled {
            let status = records.status
            let ids = status.isLeader ? await list() : []
            if let ids {
                for id in workers.keys where !ids.contains(id) {
                    workers.removeValue(forKey: id)?.cancel()
                }
                for id in ids where workers[id] == nil { workers[id] = Task { await serve(id) } }
            }
            if status.isLeader {
                await pace.wait(for: records, toLeave: status) { ids == nil }
            } else {
                pace.reset()
                await SharedPoller.background.wait { records.status.isLeader }
            }
        }
        for worker in workers.values { worker.cancel() }
        for worker in workers.values { await worker.value }
    }

    /// - Returns: nil if the store is unavailable, or was restored and has not been released.
    private func list() async -> Set<String>? {
        do { try await replica.adoptSubscriptions() } catch {
            logger.log(
                level: error.status == 500 ? .warning : .debug,
                "failed to copy the Subscriptions of partition 1; retrying",
                metadata: ["cause": "\(error.diagnostics)"])
            return nil
        }
        let ids = try? await replica.withReader(linearizable: false) {
            (try SubscriptionCursor.ids(in: $0), 0)
        }
        guard ids?.isEmpty == false else { return ids }
        return await replica.records.mayNotify() ? ids : nil
    }

    private func serve(_ id: String) async {
        var worker = SubscriptionWorker(
            id: id, records: replica.records, settings: settings, client: client,
            logger: logger)
        let failing = settings.metrics.subscriptionsFailing
        var counted = 0
        let lag = settings.metrics.subscriptionLag
        let lagKey = randomResourceID()
        defer {
            failing.add(-counted)
            lag.set(nil, of: lagKey)
        }
        while !Task.isCancelled {
            let status = replica.records.status
            do {
                guard status.isLeader else {
                    await wait(whileStatusIs: status, until: nil)
                    continue
                }
                let next = try await MemoryCharge.scoped(in: settings.memory, hasWorkLimit: false) {
                    () async throws(FHIRFailure) in try await worker.step()
                }
                let count = worker.isFailing ? 1 : 0
                failing.add(count - counted)
                counted = count
                lag.set(worker.behindSince?.microseconds, of: lagKey)
                guard case .wait(let deadline) = next else { continue }
                var check: ContinuousClock.Instant? = worker.watched?.from
                repeat {
                    let end = [deadline, check].compactMap(\.self).min()
                    await wait(whileStatusIs: status, until: end)
                    guard end != deadline, replica.records.status == status, !Task.isCancelled
                    else { break }
                    check = await worker.nextLinkCheck(at: .now)
                } while check != nil
            } catch {
                logger.debug(
                    "FHIR Subscription delivery will be retried",
                    metadata: ["id": "\(id)", "cause": "\(error.diagnostics)"])
                try? await Task.sleep(for: Self.retryInterval)
            }
        }
    }

    private func wait(
        whileStatusIs status: RecordServiceStatus, until deadline: ContinuousClock.Instant?
    ) async {
        let earliest: ContinuousClock.Instant = .now + Self.waitMin
        await replica.records.wait(whileStatusIs: status, until: deadline)
        if .now < earliest { try? await Task.sleep(until: earliest) }
    }
}
