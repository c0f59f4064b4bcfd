import RecordModel
import StoreAPI
import Threading

/// Times the reads and writes that the key-value APIs make: from the call of the store until its completion returns.
final class KeyValueTimer: Sendable {
    fileprivate let histogram = Histogram()

    /// - Returns: nil for FHIR, background work and keyspace `system`, which are not timed.
    private func begin(_ context: RequestContext) -> UInt64? {
        context.keyspace != .system && context.isRPC ? monotonicNanoseconds() : nil
    }

    private func end(since start: UInt64) {
        histogram.observe(nanoseconds: monotonicNanoseconds() - start)
    }

    func timing<Outcome>(
        _ completion: @escaping @Sendable (Outcome) -> Void, _ context: RequestContext
    ) -> @Sendable (Outcome) -> Void {
        guard let start = begin(context) else { return completion }
        return {
            completion($0)
            self.end(since: start)
        }
    }

    // The generic form allocates two more closures, which convert the calling convention.

    func timing(read run: @escaping ReadCompletion, _ context: RequestContext) -> ReadCompletion {
        guard let start = begin(context) else { return run }
        return {
            run($0)
            self.end(since: start)
        }
    }

    func timing(proposal completion: @escaping ProposalCompletion, _ context: RequestContext)
        -> ProposalCompletion
    {
        guard let start = begin(context) else { return completion }
        return {
            completion($0)
            self.end(since: start)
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
