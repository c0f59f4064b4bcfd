import FHIRDatabase
import FHIRServer
import Logging
import NIOCore
import NIOPosix
import Testing

@Suite struct ConnectionLimitTests {
    /// Asks for a missing resource, and runs `body` with the response while the connection is open.
    private func withResponse(from port: Int, _ body: (String) async throws -> Void) async throws {
        let connection: NIOAsyncChannel<ByteBuffer, ByteBuffer> = try await ClientBootstrap(
            group: MultiThreadedEventLoopGroup.singleton
        )
        .connect(host: "127.0.0.1", port: port) { channel in
            channel.eventLoop.makeCompletedFuture {
                try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
            }
        }
        try await connection.executeThenClose { inbound, outbound in
            try await outbound.write(
                ByteBuffer(string: "GET /fhir/Patient/p HTTP/1.1\r\nHost: localhost\r\n\r\n"))
            var text = ""
            for try await bytes in inbound {
                text += String(buffer: bytes)
                if text.hasSuffix("]}") { return try await body(text) }
            }
            Issue.record("the connection ended after: \(text)")
        }
    }

    @Test func aConnectionOverTheLimitGetsTheCause() async throws {
        var settings = FHIRServerSettings()
        settings.limits.connectionsMax = 1
        let server = FHIRHTTPServer(
            service: try TestRecordService(), settings: settings, logger: Logger(label: "test"))
        let port = try await server.start()
        try await withResponse(from: port) { first in
            #expect(first.hasPrefix("HTTP/1.1 404"))
            try await withResponse(from: port) { second in
                #expect(second.hasPrefix("HTTP/1.1 503"))
                #expect(second.contains("limit of 1 connections"))
            }
        }
        await server.stop()
    }
}
