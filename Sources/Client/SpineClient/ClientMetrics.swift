import Metrics
import Synchronization

/// What is counted of a client's requests, under the names that the guide documents. Made with the client, for the
/// metrics system that there is by then.
final class ClientMetrics: Sendable {
    private struct Series: Hashable {
        var path: String
        /// nil: it was answered.
        var failure: SpineError.Code?
    }

    private let factory: any MetricsFactory
    private let underWay: Meter
    private let failOvers: Counter
    // Methods and outcomes are few: each is made when it is first met, and kept.
    private let durations = Mutex<[Series: Timer]>([:])
    private let retries = Mutex<[String: Counter]>([:])

    /// nil where nobody collects metrics: all that a request costs then is to see that.
    init?(factory: any MetricsFactory = MetricsSystem.factory) {
        if factory is NOOPMetricsHandler { return nil }
        self.factory = factory
        underWay = Meter(label: "spine_client_requests_under_way", factory: factory)
        failOvers = Counter(label: "spine_client_failovers_total", factory: factory)
    }

    func began() { underWay.increment() }

    func ended(_ path: String, _ failure: SpineError.Code?, after duration: Duration) {
        underWay.decrement()
        let timer = durations.withLock { durations -> Timer in
            let series = Series(path: path, failure: failure)
            if let known = durations[series] { return known }
            let method = MethodName(path)
            let timer = Timer(
                label: "spine_client_request_duration_seconds",
                dimensions: method.dimensions + [("outcome", failure?.label ?? "ok")],
                factory: factory)
            durations[series] = timer
            return timer
        }
        timer.record(duration: duration)
    }

    /// A request is sent once more, or a stream is asked for again.
    func retried(_ path: String) {
        let counter = retries.withLock { retries -> Counter in
            if let known = retries[path] { return known }
            let counter = Counter(
                label: "spine_client_retries_total", dimensions: MethodName(path).dimensions,
                factory: factory)
            retries[path] = counter
            return counter
        }
        counter.increment()
    }

    func failedOver() { failOvers.increment() }
}

/// A method's path, such as `/etcdserverpb.KV/Put`, in its parts.
struct MethodName {
    var service: String
    var method: String

    init(_ path: String) {
        let parts = path.split(separator: "/")
        precondition(parts.count == 2, "\(path) is no method's path")
        service = String(parts[0])
        method = String(parts[1])
    }

    fileprivate var dimensions: [(String, String)] { [("service", service), ("method", method)] }
}

extension SpineError.Code {
    /// As metrics and traces have it.
    var label: String {
        switch self {
        case .unavailable: "unavailable"
        case .outcomeUnknown: "outcome_unknown"
        case .refused: "refused"
        case .invalidArgument: "invalid_argument"
        case .protocolViolation: "protocol_violation"
        case .damaged: "damaged"
        }
    }
}
