import JSON
import Logging
import NIOHTTP1
import OutgoingHTTP
import Primitives
import Synchronization
import Telemetry
import TransportSecurity

/// Sends spans to an OTLP/HTTP receiver in batches. A request never waits for it.
final class SpanExporter: Sendable {
    private enum Fate: String, CaseIterable {
        case exported
        /// The queue was full.
        case dropped
        /// The receiver was unreachable, or refused them.
        case failed
    }

    private struct State {
        var queue: [TraceSpan] = []
        var counts: [Fate: Int] = [:]
        var isFailing = false
    }

    /// Further spans are dropped and counted.
    private static let queuedSpansMax = 8_192
    private static let batchSpansMax = 512
    private static let interval: Duration = .milliseconds(500)
    private static let stopTimeout: Duration = .seconds(2)

    private let url: String
    private let headers: [(String, String)]
    private let authorities: String?
    private let resource: [String: String]
    private let logger: Logger
    private let state = Mutex(State())

    init(
        url: String, headers: [(String, String)], authorities: String?, resource: [String: String],
        logger: Logger
    ) {
        (self.url, self.authorities, self.resource) = (url, authorities, resource)
        self.headers = [("Content-Type", "application/json")] + headers
        self.logger = logger
    }

    func add(_ span: TraceSpan) {
        state.withLock {
            guard $0.queue.count < Self.queuedSpansMax else {
                return $0.counts[.dropped, default: 0] += 1
            }
            $0.queue.append(span)
        }
    }

    /// Until the task is cancelled.
    func run() async {
        while (try? await Task.sleep(for: Self.interval)) != nil { await drain(retrying: .brief) }
    }

    /// Sends the last spans of a member that stops. Call it once `run` has returned.
    func flush() async {
        await withTaskGroup { group in
            group.addTask { await self.drain(retrying: .quick) }
            group.addTask { _ = try? await Task.sleep(for: Self.stopTimeout) }
            await group.next()
            group.cancelAll()
        }
    }

    var metric: MetricLine {
        let counts = state.withLock { $0.counts }
        return MetricLine(
            name: "spine_trace_spans_total", help: "Spans by the result of their export.",
            type: "counter",
            samples: Fate.allCases.map { ("result=\"\($0.rawValue)\"", "\(counts[$0] ?? 0)") })
    }

    /// Returns after a batch that was not full, so that a steady trickle of spans is still sent in batches.
    private func drain(retrying policy: RetryPolicy) async {
        while true {
            let batch = state.withLock { Array($0.queue.prefix(Self.batchSpansMax)) }
            guard !batch.isEmpty else { return }
            let (failed, cause) = await send(batch, policy)
            // `flush` sends them again.
            if cause != nil, Task.isCancelled { return }
            let wasFailing = state.withLock { state in
                state.queue.removeFirst(batch.count)
                state.counts[.exported, default: 0] += batch.count - failed
                state.counts[.failed, default: 0] += failed
                defer { state.isFailing = cause != nil }
                return state.isFailing
            }
            if let cause, !wasFailing {
                logger.warning(
                    "cannot export spans to --otlp-endpoint", metadata: ["cause": "\(cause)"])
            } else if cause == nil, wasFailing {
                logger.info("spans are exported again")
            }
            if batch.count < Self.batchSpansMax { return }
        }
    }

    private func send(_ batch: [TraceSpan], _ policy: RetryPolicy) async -> (
        failed: Int, cause: String?
    ) {
        let exchange = HTTPExchange(
            .otlp, method: .POST, url: url, headers: headers,
            body: OTLPEncoding(resource: resource).request(batch), timeoutSeconds: 10,
            authorities: authorities)
        do {
            let response = try await exchange.send(retrying: policy)
            guard 200..<300 ~= response.status else {
                return (batch.count, "the receiver responded with status \(response.status)")
            }
            let rejected = min(batch.count, OTLPEncoding.rejectedSpans(in: response.body ?? []))
            return (rejected, rejected > 0 ? "the receiver rejected \(rejected) spans" : nil)
        } catch {
            return (batch.count, ErrorText.describe(error))
        }
    }
}
