import JSON
import Logging
import NIOHTTP1
import OutgoingHTTP
import Primitives
import Synchronization
import Telemetry
import Threading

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
        var hasWarning = false
        /// From the receiver's `Retry-After`. Spans queue until then.
        var notBefore = ContinuousClock.now
    }

    /// Of one batch. Spans that are neither exported nor failed stay in the queue.
    private struct Outcome {
        var exported = 0
        var failed = 0
        var cause: String?
    }

    /// Further spans are dropped and counted.
    private static let queuedSpansMax = 8_192
    private static let batchSpansMax = 512
    private static let interval: Duration = .milliseconds(500)
    private static let stopTimeout: Duration = .seconds(2)

    private let url: String
    private let headers: [(String, String)]
    private let secrets: [String]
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
        // The last word is a credential without its scheme.
        secrets =
            RemoteText.secrets(inQueryOf: url)
            + headers.compactMap { $0.1.split(separator: " ").last.map(String.init) }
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
        while await Ticker.sleep(about: Self.interval) { await drain(retrying: .brief) }
    }

    /// Sends the last spans of a member that stops. Call it once `run` has returned.
    func flush() async {
        await withTaskGroup { group in
            group.addTask { await self.drain(retrying: .quick) }
            group.addTask { _ = try? await Task.sleep(for: Self.stopTimeout) }
            await group.next()
            group.cancelAll()
        }
        let left = state.withLock { $0.queue.count }
        guard left > 0 else { return }
        logger.warning(
            "discarding spans that --otlp-endpoint did not accept before shutdown",
            metadata: ["spans": "\(left)"])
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
        while state.withLock({ $0.notBefore <= .now }) {
            let batch = state.withLock { Array($0.queue.prefix(Self.batchSpansMax)) }
            guard !batch.isEmpty else { return }
            let outcome = await send(batch, policy)
            let cause = outcome.cause
            // `flush` sends them again.
            if cause != nil, Task.isCancelled { return }
            let wasFailing = state.withLock { state in
                state.queue.removeFirst(outcome.exported + outcome.failed)
                state.counts[.exported, default: 0] += outcome.exported
                state.counts[.failed, default: 0] += outcome.failed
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

    private func send(_ batch: [TraceSpan], _ policy: RetryPolicy) async -> Outcome {
        let exchange = HTTPExchange(
            .otlp, method: .POST, url: url, headers: headers,
            body: OTLPEncoding(resource: resource).request(batch), timeoutSeconds: 10,
            authorities: authorities, secrets: secrets)
        do {
            // OTLP, "OTLP/HTTP Throttling". The wait applies to all batches, so `drain` observes it.
            let response = try await exchange.send(retrying: policy) {
                $0.isTransient && $0.retryAfter == nil ? .outage : nil
            }
            if 200..<300 ~= response.status { return accepted(batch.count, response) }
            let cause = "the receiver responded with \(response.summary)"
            guard response.isTransient, let wait = response.retryAfter else {
                return Outcome(failed: batch.count, cause: cause)
            }
            state.withLock { $0.notBefore = .now + wait }
            return Outcome(cause: "\(cause); waiting \(wait.components.seconds) s, as it asks")
        } catch {
            return Outcome(failed: batch.count, cause: OutgoingClient.describe(error))
        }
    }

    /// OTLP, "Partial Success": it is never retried, and a message without rejected spans is a warning.
    private func accepted(_ count: Int, _ response: HTTPExchange.Response) -> Outcome {
        let report = OTLPEncoding.partialSuccess(in: response.body ?? [])
        let (rejected, message) = (min(count, report.rejectedSpans), response.quote(report.message))
        guard rejected == 0 else {
            return Outcome(
                exported: count - rejected, failed: rejected,
                cause: "the receiver rejected \(rejected) spans"
                    + (message.isEmpty ? "" : ": \(message)"))
        }
        let hadWarning = state.withLock { state in
            defer { state.hasWarning = !message.isEmpty }
            return state.hasWarning
        }
        if !message.isEmpty, !hadWarning {
            logger.warning(
                "--otlp-endpoint accepted spans with a warning", metadata: ["warning": "\(message)"]
            )
        }
        return Outcome(exported: count)
    }
}
