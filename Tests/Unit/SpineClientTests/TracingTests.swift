import InMemoryTracing
import RPC
import SpineClient
import Testing
import Tracing

/// What a request leaves in a trace, and what it must not.
@Suite struct TracingTests {
    private let tracer = InMemoryTracer()

    private var requests: [FinishedInMemorySpan] {
        tracer.finishedSpans.filter { $0.kind == .client }
    }

    @Test func aRequestIsASpanOfItsCallerAndTheServerIsTold() async throws {
        try await ScriptedServer.with([.put(revision: 2)]) { client, servers in
            try await withTracer(tracer) {
                try await withSpan("prescribe") { _ in
                    _ = try await client.put([1], [1])
                }
            }
            let caller = try #require(
                tracer.finishedSpans.first { $0.operationName == "prescribe" })
            let span = try #require(requests.first)
            #expect(requests.count == 1)
            #expect(span.operationName == "etcdserverpb.KV/Put")
            #expect(span.parentSpanID == caller.spanID)
            let port = try #require(
                servers[0].endpoint.split(separator: ":").last.flatMap { Int64($0) })
            let expected: SpanAttributes = [
                "rpc.system": "grpc", "rpc.service": "etcdserverpb.KV", "rpc.method": "Put",
                "server.address": "127.0.0.1", "server.port": .int64(port),
            ]
            #expect(span.attributes == expected)
            #expect(span.status == nil)
            let headers = try #require(servers[0].metadata.first)
            #expect(headers.value(for: InMemoryTracer.spanIDKey) == span.spanID)
            #expect(headers.value(for: InMemoryTracer.traceIDKey) == caller.traceID)
        }
    }

    /// Servers may name what they refuse, and callers' keys hold NHS numbers.
    @Test func nothingOfARecordIsInASpan() async throws {
        let number = "9990000018"
        let refusal = RPCStatus(.invalidArgument, "patient/\(number) is not to be had")
        try await ScriptedServer.with([.status(refusal)]) { client, _ in
            await withTracer(tracer) {
                _ = await #expect(throws: SpineError.self) {
                    try await client.put(Array("patient/\(number)".utf8), Array(number.utf8))
                }
            }
        }
        let span = try #require(requests.first)
        #expect(span.attributes.get("error.type") == "refused")
        #expect(span.attributes.get("rpc.grpc.status_code") == 3)
        #expect(span.status == SpanStatus(code: .error))
        #expect(span.errors.isEmpty && span.events.isEmpty)
        #expect(!"\(span)".contains(number))
    }

    /// All attempts are one span, which names the endpoint that answered.
    @Test func anotherEndpointIsNoOtherSpan() async throws {
        let noLeader = RPCStatus(.unavailable, "etcdserver: no leader")
        try await ScriptedServer.with([.status(noLeader)], [.put(revision: 2)]) { client, servers in
            try await withTracer(tracer) {
                _ = try await client.put([1], [1])
            }
            let port = try #require(
                servers[1].endpoint.split(separator: ":").last.flatMap { Int64($0) })
            #expect(requests.count == 1)
            #expect(requests.first?.attributes.get("server.port") == .int64(port))
        }
    }

    @Test func withoutATracerNothingIsSent() async throws {
        try await ScriptedServer.with([.put(revision: 2)]) { client, servers in
            try await client.put([1], [1])
            #expect(servers[0].metadata.first?.value(for: InMemoryTracer.spanIDKey) == nil)
        }
        #expect(tracer.finishedSpans.isEmpty)
    }
}
