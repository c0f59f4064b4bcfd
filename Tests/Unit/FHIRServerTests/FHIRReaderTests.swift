import FHIRDatabase
import FHIRServer
import Logging
import NIOCore
import NIOPosix
import RPC
import Synchronization
import Testing
import WireProtocol

@Suite(.timeLimit(.minutes(2))) struct FHIRReaderTests {
    private struct Elsewhere: FHIRBaseDirectory {
        let member: RPCClient
        let formerNames: [String: String?] = [:]

        func locate(_ name: String, confirming: Bool) -> FHIRBaseLocation { .elsewhere([member]) }
    }

    private final class Silent: RPCStreamHandler {
        func received(message: ByteBuffer) {}
        func receivedHalfClose() {}
        func becameWritable() {}
        func cancelled() {}
    }

    @Test func requestsThatWaitForASilentMemberHoldUpNoOthers() async throws {
        let count: Int = 20
        let arrived = Mutex<Int>(0)
        let silent = RPCMethod.bidirectional { _, _ in
            arrived.withLock { $0 += 1 }
            return Silent()
        }
        let server = RPCServer(
            methods: [MethodPath.FHIRForwarding.exchange: silent],
            group: MultiThreadedEventLoopGroup.singleton, logger: Logger(label: "test"))
        let bases = Elsewhere(member: server.makeLocalClient())
        let reader = FHIRReader(settings: FHIRServerSettings(), mount: "/console/")
        try await withThrowingTaskGroup(of: Int.self) { group in
            for _ in 0..<count {
                group.addTask {
                    await reader.get(
                        "Patient/a", in: "fhir-gp", among: bases, gatekeeper: TestGatekeeper(),
                        authorization: nil, peer: nil
                    ).status
                }
            }
            while arrived.withLock({ $0 < count }) { try await Task.sleep(for: .milliseconds(5)) }
            await bases.member.close()
            for try await status in group { #expect(status == 503) }
        }
        await server.stop(within: .zero)
    }
}
