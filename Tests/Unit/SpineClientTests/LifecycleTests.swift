import ServiceLifecycle
import ServiceLifecycleTestKit
import SpineClient
import Testing
import WireProtocol

/// A client among a process's services: what it has at the servers ends with it, in order.
@Suite struct LifecycleTests {
    private static var script: [ScriptedServer.Answer] {
        var session = Spine_V1_OpenSessionResponse()
        session.session = 9
        session.seconds = 600
        session.answersMax = 8
        var lease = Etcdserverpb_LeaseGrantResponse()
        lease.id = 7
        lease.ttl = 600
        return [
            .message(session), .message(lease), .message(Spine_V1_CloseSessionResponse()),
            .message(Etcdserverpb_LeaseRevokeResponse()),
        ]
    }

    private static let opening = [MethodPath.Records.openSession, MethodPath.Lease.grant]

    @Test func aShutdownEndsSessionsThenLeases() async throws {
        try await ScriptedServer.with(Self.script) { client, servers in
            let session = try await client.openSession()
            let lease = try await client.grantLease(seconds: 600)
            await testGracefulShutdown { trigger in
                async let running: Void = client.run()
                trigger.triggerGracefulShutdown()
                await running
            }
            let ending = [MethodPath.Records.closeSession, MethodPath.Lease.revoke]
            #expect(servers[0].calls == Self.opening + ending)
            let hasEnded = await lease.hasEnded
            #expect(hasEnded)
            await #expect(throws: SpineError.self) { try await session.put([1], [2]) }
            await #expect(throws: SpineError.self) { try await client.put([1], [2]) }
        }
    }

    /// Services stop before the client that they use, and let go of what they had.
    @Test func soDoesWhatNobodyHoldsAnyMore() async throws {
        try await ScriptedServer.with(Self.script) { client, servers in
            _ = try await client.openSession()
            _ = try await client.grantLease(seconds: 600)
            await testGracefulShutdown { trigger in
                trigger.triggerGracefulShutdown()
                await client.run()
            }
            let ending = [MethodPath.Records.closeSession, MethodPath.Lease.revoke]
            #expect(servers[0].calls == Self.opening + ending)
        }
    }

    @Test func aLeaseMayOutliveItsService() async throws {
        try await ScriptedServer.with(Self.script) { client, servers in
            let session = try await client.openSession()
            let lease = try await client.grantLease(seconds: 600, endsWithService: false)
            await testGracefulShutdown { trigger in
                trigger.triggerGracefulShutdown()
                await client.run()
            }
            #expect(servers[0].calls == Self.opening + [MethodPath.Records.closeSession])
            withExtendedLifetime((session, lease)) {}
        }
    }

    /// There is no time left to ask servers.
    @Test func aCancelledServiceOnlyClosesItsConnections() async throws {
        try await ScriptedServer.with(Self.script) { client, servers in
            let session = try await client.openSession()
            let lease = try await client.grantLease(seconds: 600)
            let running = Task { await client.run() }
            running.cancel()
            await running.value
            #expect(servers[0].calls == Self.opening)
            await #expect(throws: SpineError.self) { try await client.put([1], [2]) }
            withExtendedLifetime((session, lease)) {}
        }
    }

    /// Nobody will answer any more: what is tried again ends now, and not after its timeout of ten minutes.
    @Test func aClosedClientKeepsNobodyWaiting() async throws {
        try await ScriptedServer.with(Self.script) { client, _ in
            let session = try await client.openSession()
            await client.close()
            let error = await #expect(throws: SpineError.self) { try await session.put([1], [2]) }
            #expect(error?.code == .unavailable)
            var news = client.watch(.all).makeAsyncIterator()
            await #expect(throws: SpineError.self) { try await news.next() }
        }
    }
}
