import Primitives
import Synchronization

/// Gives each request a trace ID, and passes finished requests to the request log and the span exporter.
package final class RequestMonitor: Sendable {
    package typealias Exporter = @Sendable (TraceSpan) -> Void

    let log: RequestLog
    let export: Exporter?
    private let sampleRatio: Double
    /// IDs must be unique but not secret, and the system's generator costs a system call for each.
    private let seed = Atomic(UInt64.random(in: .min ... .max))

    /// - Parameter sampleRatio: the share of requests without a `traceparent` that are exported.
    package init(log: RequestLog, sampleRatio: Double, export: Exporter?) {
        (self.log, self.sampleRatio, self.export) = (log, sampleRatio, export)
    }

    /// - Parameter parent: decides whether the request is sampled.
    package func begin(parent: TraceContext?) -> RequestTrace {
        var random = makeGenerator()
        var context =
            parent
            ?? TraceContext(
                trace: UInt128(random.next()) << 64 | UInt128(max(1, random.next())), span: 1,
                isSampled: export != nil && Double(random.next() >> 11) * 0x1p-53 < sampleRatio)
        // A member that exports nothing passes the caller's span on, so that the trace has no gap.
        if parent == nil || export != nil { context.span = max(1, random.next()) }
        return RequestTrace(context, parent: parent?.span, monitor: self)
    }

    func makeGenerator() -> SeededGenerator {
        SeededGenerator(seed: seed.wrappingAdd(1, ordering: .relaxed).newValue)
    }
}
