import FHIRSearch
import Primitives
import RecordModel
import Synchronization
import Testing

/// The messages of EPS that are decided without a read-index round, also at a replica that is behind.
@Suite struct WriteRoundTests {
    private static func withOrder(
        _ test: @Sendable (PrescriptionClient, TestRecordService) async throws -> Void
    ) async throws {
        try await withServices(.separate) { admin, _, bases in
            let eps = PrescriptionClient(admin: admin)
            try await eps.register()
            try await eps.order(1)
            try await test(eps, bases.stores[0])
        }
    }

    /// The next read misses the change, and the later ones see it.
    private static func hide(in store: TestRecordService, _ change: () async throws -> Void)
        async throws
    {
        let earlier = try store.reader()
        try await change()
        store.lagging.withLock { $0 = earlier }
        let catchUp: @Sendable () async -> Void = { store.lagging.withLock { $0 = nil } }
        let arm: @Sendable () async -> Void = { store.beforeRead.withLock { $0 = catchUp } }
        store.beforeRead.withLock { $0 = arm }
    }

    @Test func anAcceptedNotificationAndClaimTakeNoRound() async throws {
        try await Self.withOrder { eps, store in
            try await eps.send("release", 1)
            let (rounds, writes): (Int, Int) = (store.readRounds, store.executed)
            let supplied: FHIRReply = try await eps.send("notification", 1)
            let claimed: FHIRReply = try await eps.send("claim", 1)
            #expect(supplied.status == 200 && claimed.status == 200)
            #expect(store.readRounds == rounds && store.executed == writes + 2)
        }
    }

    @Test func aReplicaThatIsBehindRefusesNothing() async throws {
        try await Self.withOrder { eps, store in
            try await Self.hide(in: store) { _ = try await eps.send("release", 1) }
            let supplied: FHIRReply = try await eps.send("notification", 1)
            #expect(supplied.status == 200)
        }
    }

    @Test func aReplicaThatIsBehindMissesNoDeletedOrder() async throws {
        try await Self.withOrder { eps, store in
            try await eps.send("release", 1)
            try await Self.hide(in: store) {
                let deletion = DeleteRangeRequest(range: .prefix(Bytes("Bundle/".utf8)))
                _ = try store.apply(TxnRequest(success: [.deleteRange(deletion)]))
            }
            let supplied: FHIRReply = try await eps.send("notification", 1)
            #expect(supplied.status != 200 && supplied.says("deleted or reverted"))
        }
    }

    @Test func aLinkToABinaryIsFoundAtEachOffset() {
        for mark in ["Binary/", "%42", "&#"] {
            for before in 0..<18 {
                for after in 0..<10 {
                    let start = Bytes(repeating: UInt8(ascii: "x"), count: before)
                    let end = Bytes(repeating: UInt8(ascii: "x"), count: after)
                    let text: Bytes = start + Bytes(mark.utf8) + end
                    #expect(Filing.mayLinkToBinary(text))
                    #expect(!Filing.mayLinkToBinary(start + end))
                }
            }
        }
    }
}
