import Logging
import Testing

@testable import NodeRuntime

/// TLS that is asked for and cannot be had stops the node; none is dropped in silence.
struct SecurityFlagsTests {
    private static func certificate(
        cert: String = "", key: String = "", authorities: String = "", demands: Bool = false,
        urls: String
    ) throws(ConfigurationError) -> Bool {
        let flags = SecurityFlags(
            prefix: "--peer-", certificateFile: cert, keyFile: key,
            trustedAuthorityFile: authorities, demandsClientCertificate: demands)
        let urls = try HostPort.list(urls, flag: "--listen-peer-urls")
        return try flags.certificate(for: urls, flag: "--listen-peer-urls") != nil
    }

    private func refused(
        _ part: String, _ body: () throws(ConfigurationError) -> Bool,
        sourceLocation: SourceLocation = #_sourceLocation
    ) {
        do throws(ConfigurationError) {
            _ = try body()
            Issue.record("taken, though \(part)", sourceLocation: sourceLocation)
        } catch {
            #expect(error.description.contains(part), sourceLocation: sourceLocation)
        }
    }

    @Test func clearTextWithoutFlagsAndTLSWithBoth() throws {
        #expect(try !Self.certificate(urls: "http://h:1"))
        #expect(try Self.certificate(cert: "c", key: "k", urls: "https://h:1"))
    }

    @Test func whatDoesNotFitTogetherIsRefusedByName() {
        refused("must be given together") { () throws(ConfigurationError) in
            try Self.certificate(cert: "c", urls: "https://h:1")
        }
        refused("https://h:1 needs --peer-cert-file") { () throws(ConfigurationError) in
            try Self.certificate(urls: "http://h:2,https://h:1")
        }
        for urls in ["http://h:1", "https://h:2,http://h:1"] {
            refused("http://h:1 would serve clear text") { () throws(ConfigurationError) in
                try Self.certificate(cert: "c", key: "k", urls: urls)
            }
        }
        refused("need --peer-cert-file") { () throws(ConfigurationError) in
            try Self.certificate(authorities: "a", urls: "http://h:1")
        }
        refused("need --peer-cert-file") { () throws(ConfigurationError) in
            try Self.certificate(demands: true, urls: "http://h:1")
        }
    }

    @Test func aFileThatIsNotThereIsNamed() throws {
        let urls = try HostPort.list("https://h:1", flag: "--listen-client-urls")
        let flags = SecurityFlags(
            prefix: "--", certificateFile: "/nowhere/cert.pem", keyFile: "/nowhere/key.pem",
            trustedAuthorityFile: "", demandsClientCertificate: false)
        do throws(ConfigurationError) {
            _ = try flags.server(
                for: urls, flag: "--listen-client-urls", protocols: [], logger: .init(label: "test")
            )
            Issue.record("a certificate out of nowhere")
        } catch {
            #expect(error.description.contains("/nowhere/cert.pem"))
        }
    }
}
