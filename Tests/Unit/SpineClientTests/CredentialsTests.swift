import RPC
import SpineClient
import SwiftProtobuf
import Testing
import WireProtocol

@Suite struct CredentialsTests {
    private static func token(_ text: String) -> ScriptedServer.Answer {
        .message(Etcdserverpb_AuthenticateResponse.with { $0.token = text })
    }

    private static func status(_ code: RPCStatusCode, _ error: EtcdError) -> ScriptedServer.Answer {
        .status(RPCStatus(code, error.message))
    }

    /// Makes two puts, and returns their revisions or errors, and each call that the server saw with its token.
    private func puts(_ script: [ScriptedServer.Answer]) async throws -> (
        results: [String], calls: [String]
    ) {
        let server = ScriptedServer(script)
        try await server.start()
        var settings = SpineClient.Settings()
        settings.timeout = .seconds(600)
        settings.credentials = SpineClient.Credentials(user: "service", password: "secret")
        let client = try SpineClient(endpoints: [server.endpoint], settings: settings)
        var results: [String] = []
        for _ in 0..<2 {
            do { results.append("\(try await client.put([1], [1]).revision)") } catch {
                results.append("\(error.code)")
            }
        }
        await client.close()
        await server.stop()
        let calls = zip(server.calls, server.metadata).map { path, metadata in
            path == MethodPath.Auth.authenticate
                ? "login" : "put \(metadata.value(for: "token") ?? "-")"
        }
        return (results, calls)
    }

    @Test func anExpiredTokenIsRenewedAndTheWriteSentAgain() async throws {
        let (results, calls) = try await puts([
            Self.token("a"), .put(revision: 2), Self.status(.unauthenticated, .invalidAuthToken),
            Self.token("b"), .put(revision: 3),
        ])
        #expect(results == ["2", "3"] && calls == ["login", "put a", "put a", "login", "put b"])
    }

    @Test func theClientLogsInOnceAuthenticationIsEnabled() async throws {
        let (results, calls) = try await puts([
            Self.status(.failedPrecondition, .authNotEnabled), .put(revision: 2),
            Self.status(.invalidArgument, .userEmpty),
            Self.token("a"), .put(revision: 3),
        ])
        #expect(results == ["2", "3"] && calls == ["login", "put -", "put -", "login", "put a"])
    }

    @Test func aWrongPasswordIsRefusedAfterOneAttempt() async throws {
        let (results, calls) = try await puts([
            Self.status(.invalidArgument, .authFailed), Self.token("a"), .put(revision: 2),
        ])
        #expect(results == ["refused", "2"] && calls == ["login", "login", "put a"])
    }

    @Test(arguments: [
        ("spine.example:2379", false), ("192.0.2.1:2379", false), ("http://192.0.2.1:2379", true),
        ("127.0.0.1.example:2379", false),
        ("https://spine.example:2379", true), ("localhost:2379", true), ("[::1]:2379", true),
        ("unix:///spine", true),
    ])
    func clearTextToAnotherHostMustBeChosen(endpoint: String, isAllowed: Bool) throws {
        #expect(
            ((try? SpineClient.refuseClearText(to: ["127.0.0.1:2379", endpoint], nil)) != nil)
                == isAllowed)
        try SpineClient.refuseClearText(to: [endpoint], SpineClient.Security())
    }

    @Test func thePasswordIsNeverPrinted() throws {
        var settings = SpineClient.Settings()
        settings.credentials = try .fromEnvironment([
            "SPINE_USER": "service", "SPINE_PASSWORD": "secret",
        ])
        var text = "\(settings) \(String(reflecting: settings))"
        dump(settings, to: &text)
        #expect(text.contains("service") && !text.contains("secret"))
        #expect(throws: SpineError.self) {
            try SpineClient.Credentials.fromEnvironment(["SPINE_PASSWORD": "secret"])
        }
    }
}
