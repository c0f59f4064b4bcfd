import RPC

/// A caller's request, with all its attempts, as an operator sees it. Every request goes through
/// `SpineClient.observing`.
struct ObservedRequest: Sendable {
    private let path: String
    private let metrics: ClientMetrics?
    /// nil: nobody measures.
    private let began: ContinuousClock.Instant?
    /// nil: nobody traces.
    private let span: RequestSpan?
    private var attempts = 0

    fileprivate init(_ path: String, _ metrics: ClientMetrics?) {
        self.path = path
        self.metrics = metrics
        began = metrics == nil ? nil : ContinuousClock.now
        span = RequestSpan(path)
        metrics?.began()
    }

    /// It goes to an endpoint.
    mutating func attempted(at endpoint: Endpoint) {
        attempts += 1
        if attempts > 1 { metrics?.retried(path) }
        span?.attempted(at: endpoint)
    }

    /// What an attempt is sent with, so that a server can go on with the trace.
    func headers(_ metadata: RPCMetadata) -> RPCMetadata { span?.headers(metadata) ?? metadata }

    fileprivate func ended(_ error: SpineError?) {
        if let metrics, let began {
            metrics.ended(path, error?.code, after: ContinuousClock.now - began)
        }
        span?.ended(error)
    }
}

extension SpineClient {
    /// Makes a request, with as many attempts as it takes, and tells how it went.
    @_semantics("optimize.sil.specialize.generic.never")
    func observing<Value>(
        _ path: String, isolation: isolated (any Actor)? = #isolation,
        _ body: (inout ObservedRequest) async throws(SpineError) -> Value
    ) async throws(SpineError) -> Value {
        var request = ObservedRequest(path, metrics)
        do throws(SpineError) {
            let value = try await body(&request)
            request.ended(nil)
            return value
        } catch {
            request.ended(error)
            throw error
        }
    }
}
