import NIOCore
import Primitives
import Synchronization

/// One request on this member, from its headers to its response. Any thread.
package final class RequestTrace: Sendable {
    /// Further steps of a request get no span.
    package static let stepsMax = 256

    /// For the calls to other members that serve the request.
    package let context: TraceContext
    private let parent: UInt64?
    private let monitor: RequestMonitor
    private let start = NIODeadline.now()
    private let summary = Mutex(RequestSummary())
    private let steps = Atomic(0)

    init(_ context: TraceContext, parent: UInt64?, monitor: RequestMonitor) {
        (self.context, self.parent, self.monitor) = (context, parent, monitor)
    }

    /// Whether its spans are exported.
    package var isRecorded: Bool { context.isSampled && monitor.export != nil }

    package func note(_ change: (inout RequestSummary) -> Void) {
        summary.withLock { change(&$0) }
    }

    /// Exports a child span.
    package func step(
        _ name: String, from start: NIODeadline, to end: NIODeadline,
        _ attributes: [String: TraceSpan.Value], failure: String? = nil
    ) {
        guard isRecorded, steps.add(1, ordering: .relaxed).oldValue < Self.stepsMax else { return }
        var (child, random) = (context, monitor.makeGenerator())
        child.span = max(1, random.next())
        monitor.export?(
            TraceSpan(
                context: child, parent: context.span, name: name, isRequest: false, start: start,
                end: end, attributes: attributes, failure: failure))
    }

    /// Logs one operation of a stream, as `end` does a request.
    package func logOperation(
        _ outcome: RequestSummary.Outcome, since start: NIODeadline,
        describe: (inout RequestSummary) -> RequestSummary.Status
    ) {
        let now = NIODeadline.now()
        guard let line = monitor.log.admit(outcome, duration: now - start, now: now) else { return }
        var request = summary.withLock { $0 }
        let status = describe(&request)
        monitor.log.write(
            request, status, trace: context, duration: now - start, reason: line.reason,
            skipped: line.skipped)
    }

    /// Call it once.
    ///
    /// - Parameters:
    ///   - isLasting: the call is a stream or waits for a lock, so it is never slow.
    ///   - describe: completes the summary. It runs only if the request is logged or exported.
    package func end(
        _ outcome: RequestSummary.Outcome, isLasting: Bool = false,
        describe: (inout RequestSummary) -> RequestSummary.Status
    ) {
        let now = NIODeadline.now()
        let line = monitor.log.admit(outcome, duration: isLasting ? nil : now - start, now: now)
        guard line != nil || isRecorded else { return }
        var request = summary.withLock { $0 }
        let status = describe(&request)
        if let line {
            monitor.log.write(
                request, status, trace: context, duration: now - start, reason: line.reason,
                skipped: line.skipped)
        }
        guard isRecorded else { return }
        var attributes = request.spanAttributes(status)
        let dropped = steps.load(ordering: .relaxed) - Self.stepsMax
        if dropped > 0 { attributes["spine.dropped_spans"] = .number(dropped) }
        monitor.export?(
            TraceSpan(
                context: context, parent: parent, name: request.operation, isRequest: true,
                start: start, end: now, attributes: attributes,
                failure: outcome == .serverError
                    ? RequestSummary.printable(request.cause ?? "") : nil))
    }
}
