import RecordModel
import StoreAPI
import Threading

/// Times the reads and writes that the key-value APIs make: from the call of the store until its completion returns.
final class KeyValueTimer: Sendable {
    fileprivate let histogram = Histogram()

    /// - Returns: `completion` itself for FHIR, background work and keyspace `system`.
    func timing<Outcome>(
        _ completion: @escaping @Sendable (Outcome) -> Void, _ context: RequestContext
    ) -> @Sendable (Outcome) -> Void {
        guard context.keyspace != .system, context.isRPC else { return completion }
        let start = monotonicNanoseconds()
        return { [histogram] outcome in
            completion(outcome)
            histogram.observe(nanoseconds: monotonicNanoseconds() - start)
        }
    }

    var metricsText: String {
        var text = ""
        histogram.write(
            name: "spine_kv_operation_duration_seconds",
            help: "Seconds that the store took for a read or write of the key-value APIs.",
            into: &text)
        return text
    }
}

extension NodeStore {
    /// The upper bounds in seconds, and the operations in each bucket since the start.
    package var keyValueDurations: (bounds: [Double], counts: [Int]) {
        (Histogram.bounds, keyValueTimer.histogram.counts)
    }
}
