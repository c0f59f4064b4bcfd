import RPC
import Tracing

/// The span of a request, with the names that OpenTelemetry's conventions for RPC give to what is known of it.
/// Keys, values and the messages of errors, which may name them, stay out: they are health records, and traces are
/// read by others.
struct RequestSpan: Sendable {
    private let span: any Tracing.Span

    /// A child of the caller's span. nil where nobody traces: all that a request costs then is to see that.
    init?(_ path: String) {
        if InstrumentationSystem.instrument is NoOpInstrument { return nil }
        let name = MethodName(path)
        span = startSpan("\(name.service)/\(name.method)", ofKind: .client)
        span.updateAttributes { attributes in
            attributes["rpc.system"] = "grpc"
            attributes["rpc.service"] = name.service
            attributes["rpc.method"] = name.method
        }
    }

    /// Of several endpoints the last stays.
    func attempted(at endpoint: Endpoint) {
        span.updateAttributes { attributes in
            attributes["server.address"] = endpoint.host
            if !endpoint.isSocket { attributes["server.port"] = endpoint.port }
        }
    }

    func headers(_ metadata: RPCMetadata) -> RPCMetadata { metadata.adding(span.context) }

    func ended(_ error: SpineError?) {
        if let error {
            span.updateAttributes { attributes in
                attributes["error.type"] = error.code.label
                if let status = error.grpcStatus {
                    attributes["rpc.grpc.status_code"] = status
                }
            }
            span.setStatus(SpanStatus(code: .error))
        }
        span.end()
    }
}

extension RPCMetadata {
    /// With what tells a server for whom it works, where the process has an instrument for that.
    func addingCallersContext() -> RPCMetadata { adding(ServiceContext.current ?? .topLevel) }

    fileprivate func adding(_ context: ServiceContext) -> RPCMetadata {
        var metadata = self
        InstrumentationSystem.instrument.inject(context, into: &metadata, using: HeaderInjector())
        return metadata
    }
}

private struct HeaderInjector: Injector {
    func inject(_ value: String, forKey key: String, into carrier: inout RPCMetadata) {
        carrier.addIfSendable(key.lowercased(), value)
    }
}
