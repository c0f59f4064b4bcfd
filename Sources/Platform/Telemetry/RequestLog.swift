import Logging
import NIOCore
import Primitives
import Synchronization

/// Logs finished requests (docs/operations/monitoring.md).
package final class RequestLog: Sendable {
    package enum Mode: String, CaseIterable, Sendable {
        case off
        /// Slow and failed requests.
        case problems
        case all
    }

    enum Reason: String, CaseIterable {
        case serverError = "server-error"
        case clientError = "client-error"
        case slow, served
    }

    private struct Budget {
        var since = NIODeadline.distantPast
        var lines = 0
        /// Since the last line.
        var skipped = 0
        var skippedTotal = 0
    }

    /// For each reason, so that bad requests cannot hide the server's failures. `Mode.all` has no limit.
    package static let linesPerSecondMax = 20

    package let mode: Mode
    private let slow: TimeAmount
    private let logger: Logger
    private let budgets = Mutex<[Reason: Budget]>([:])

    package init(_ mode: Mode, slow: Duration, logger: Logger) {
        (self.mode, self.slow, self.logger) = (mode, TimeAmount(slow), logger)
    }

    /// Whether a request gets a line.
    ///
    /// - Parameter duration: nil for a call that is meant to last.
    /// - Returns: why, and the lines of that reason that were left out since the last one.
    func admit(_ outcome: RequestSummary.Outcome, duration: TimeAmount?, now: NIODeadline)
        -> (reason: Reason, skipped: Int)?
    {
        let reason: Reason =
            switch outcome {
            case .serverError: .serverError
            case .clientError: .clientError
            case .served: duration.map { $0 >= slow } == true ? .slow : .served
            }
        guard mode == .problems, reason != .served else { return mode == .all ? (reason, 0) : nil }
        return budgets.withLock { budgets in
            var budget = budgets[reason] ?? Budget()
            defer { budgets[reason] = budget }
            if now >= budget.since + .seconds(1) { (budget.since, budget.lines) = (now, 0) }
            guard budget.lines < Self.linesPerSecondMax else {
                budget.skipped += 1
                budget.skippedTotal += 1
                return nil
            }
            let skipped = budget.skipped
            (budget.lines, budget.skipped) = (budget.lines + 1, 0)
            return (reason, skipped)
        }
    }

    func write(
        _ request: RequestSummary, _ status: RequestSummary.Status, trace: TraceContext,
        duration: TimeAmount, reason: Reason, skipped: Int
    ) {
        let statusText: String =
            switch status {
            case .http(let code): "\(code)"
            case .grpc(_, let name): name
            }
        let fields: [String: String?] = [
            "request_id": request.requestID, "trace_id": trace.traceID,
            "operation": request.operation, "type": request.resourceType,
            "keyspace": request.keyspace, "caller": request.caller, "address": request.address,
            "status": statusText, "cause": request.cause,
            "duration_ms": "\(Double(duration.nanoseconds / 1_000) / 1_000)",
            "forwarded": request.isForwarded ? "true" : nil,
            "skipped": skipped > 0 ? "\(skipped)" : nil,
        ]
        let (level, message): (Logger.Level, Logger.Message) =
            switch reason {
            case .serverError: (.warning, "request failed")
            case .slow: (.warning, "request was slow")
            case .clientError: (.info, "request rejected")
            case .served: (.info, "request served")
            }
        logger.log(
            level: level, message,
            metadata: fields.compactMapValues { $0.map { .string(RequestSummary.printable($0)) } })
    }

    package var metric: MetricLine {
        let counts = budgets.withLock { $0 }
        return MetricLine(
            name: "spine_request_log_skipped_total",
            help: "Requests that the request log left out because of its rate limit.",
            type: "counter",
            samples: Reason.allCases.filter { $0 != .served }.map {
                ("reason=\"\($0.rawValue)\"", "\(counts[$0]?.skippedTotal ?? 0)")
            })
    }
}
