import Foundation
import Logging
import NIOCore
import NIOPosix
import RPC
import Testing
import TransportSecurity

/// gRPC methods and HTTP/1.1 handlers learn the name of a verified client, and no other.
struct CertificateNameTests {
    private let logger = Logger(label: "test")
    private let group = MultiThreadedEventLoopGroup.singleton

    private static let openssl = "/usr/bin/openssl"

    private func selfSigned(_ name: String, naming host: String = "IP:127.0.0.1", in directory: URL)
        throws -> CertificateFiles
    {
        let stem = directory.appending(path: name).path()
        let files = CertificateFiles(certificate: "\(stem).pem", key: "\(stem)-key.pem")
        let process = Process()
        process.executableURL = URL(filePath: Self.openssl)
        process.arguments = [
            "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/O=test/CN=\(name)",
            "-addext", "subjectAltName=\(host)", "-keyout", files.key, "-out",
            files.certificate,
        ]
        process.standardError = FileHandle.nullDevice
        try process.run()
        process.waitUntilExit()
        try #require(process.terminationStatus == 0)
        return files
    }

    @Test(.enabled(if: FileManager.default.fileExists(atPath: openssl)), arguments: [true, false])
    func theNameNeedsACAFile(hasCA: Bool) async throws {
        let directory = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: false)
        defer { try? FileManager.default.removeItem(at: directory) }
        let own = try selfSigned("server", in: directory)
        let alice = try selfSigned("alice", in: directory)
        let method = RPCMethod.unary { _, context, reply in
            reply.succeed(ByteBuffer(string: context.certificateName ?? "nobody"))
        }
        let server = RPCServer(
            methods: ["/test.Names/Get": method],
            http1: { request, respond in
                let name = request.certificateName ?? "nobody"
                respond(HTTP1Response(status: 200, contentType: "text/plain", name))
            },
            security: try ServerSecurity(
                certificate: own,
                clients: hasCA ? .certified(authorities: alice.certificate) : .anybody,
                protocols: [], logger: logger), group: group, logger: logger)
        let port = try #require(try await server.start(host: "127.0.0.1", port: 0).port)
        let security = try ClientSecurity(
            authorities: own.certificate, certificate: alice, protocols: [],
            logger: logger)
        let remote = RPCClient(
            host: "127.0.0.1", port: port, security: security, group: group, logger: logger)
        let expected = hasCA ? "alice" : "nobody"
        for (client, name) in [(remote, expected), (server.makeLocalClient(), "nobody")] {
            let response = try await client.unary("/test.Names/Get", ByteBuffer())
            #expect(String(buffer: response) == name)
        }
        #expect(try await get(port: port, security).hasSuffix("\r\n\r\n\(expected)"))
        await server.stop(within: .seconds(1))
    }

    /// The socket's address is the relay's, and says nothing about the server.
    @Test(.enabled(if: FileManager.default.fileExists(atPath: openssl)))
    func aTunnelChecksTheCertificateAgainstItsTarget() async throws {
        let directory = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: false)
        defer { try? FileManager.default.removeItem(at: directory) }
        let own = try selfSigned("server", naming: "DNS:target.test", in: directory)
        let other = try selfSigned("other", naming: "DNS:target.test", in: directory)
        let method = RPCMethod.unary { request, _, reply in reply.succeed(request) }
        let server = RPCServer(
            methods: ["/test.Names/Get": method],
            security: try ServerSecurity(
                certificate: own, clients: .anybody, protocols: [], logger: logger), group: group,
            logger: logger)
        let port = try #require(try await server.start(host: "127.0.0.1", port: 0).port)
        func accepts(_ host: String, trusting trusted: CertificateFiles, refusal: String? = nil)
            async throws -> Bool
        {
            let security = try ClientSecurity(
                authorities: trusted.certificate, certificate: nil, protocols: [], logger: logger)
            var settings = RPCClientSettings()
            settings.tunnel = { channel in
                try channel.pipeline.syncOperations.addHandler(
                    security.makeTunnelledHandler(host: host) { _ in refusal })
            }
            let client = RPCClient(
                host: "127.0.0.1", port: port, settings: settings, group: group, logger: logger)
            let response = try? await client.unary("/test.Names/Get", ByteBuffer())
            await client.close()
            return response != nil
        }
        #expect(try await accepts("target.test", trusting: own))
        #expect(try await !accepts("another.test", trusting: own))
        #expect(try await !accepts("127.0.0.1", trusting: own))
        #expect(try await !accepts("target.test", trusting: other))
        #expect(try await !accepts("target.test", trusting: own, refusal: "another member's"))
        await server.stop(within: .seconds(1))
    }

    private func get(port: Int, _ security: ClientSecurity) async throws -> String {
        let connection = try await ClientBootstrap(group: group)
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        security.makeHandler(host: "127.0.0.1"))
                    return try NIOAsyncChannel<ByteBuffer, ByteBuffer>(
                        wrappingChannelSynchronously: channel)
                }
            }
        return try await connection.executeThenClose { inbound, outbound in
            try await outbound.write(
                ByteBuffer(string: "GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"))
            var text = ""
            for try await part in inbound { text += String(buffer: part) }
            return text
        }
    }
}
