import SpineClient
import SpineTesting
import Testing

/// The keys a, k and x are in three shards.
@Suite struct ShardedTransactionTests {
    private func run(
        isSharded: Bool = true,
        _ body: (SpineClient, SpineSession, InMemorySpine) async throws -> Void
    ) async throws {
        func opening(_ client: SpineClient, _ spine: InMemorySpine) async throws {
            // The shards' revisions must differ.
            for key in ["a", "x", "x", "x"] { try await client.put(key, json: 50) }
            try await body(client, client.openSession(), spine)
        }
        guard isSharded else { return try await InMemorySpine.with(opening) }
        try await InMemorySpine.with(keyspace: "bank", splitAt: ["g", "p"], opening)
    }

    private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    private func transfer(_ session: SpineSession) async throws {
        try await session.transact { scope in
            for (key, change) in [("a", -1), ("x", 1)] {
                let balance = try await scope.get(key, as: Int.self) ?? 0
                try scope.put(key, json: balance + change)
            }
        }
    }

    @Test(arguments: [SpineFault.delay(.zero), .lostAnswer, .lostRequest, .heldRequest, .noLeader])
    func aWriteIsAppliedOnceAndEachReceiptHasItsRevision(fault: SpineFault) async throws {
        try await run { client, session, spine in
            await spine.fail(fault, next: .writes)
            let outcome = try await session.write([
                .delete(bytes("x")), .put(bytes("k"), [1], if: [.absent]), .put(bytes("a"), [1]),
                .delete(bytes("z")),
            ])
            await spine.deliver()
            guard case .written(0, let receipts) = outcome else {
                Issue.record("\(outcome)")
                return
            }
            #expect(receipts.map(\.modRevision) == [5, 2, 3, 0])
            #expect(receipts[1] == SpineWriteReceipt(existed: false, createRevision: 2, version: 1))
            #expect(try await client.get(.all).keyValues.map(\.modRevision) == [3, 2])
        }
    }

    @Test func concurrentTransfersKeepTheTotal() async throws {
        try await run { client, session, _ in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<4 {
                    group.addTask {
                        for _ in 0..<3 {
                            try await transfer(session)
                            let accounts = try await client.entries(prefix: "", as: Int.self)
                            #expect(accounts.map(\.value).reduce(0, +) == 100)
                        }
                    }
                }
                try await group.waitForAll()
            }
            #expect(try await client.get("x", as: Int.self) == 62)
        }
    }

    @Test(arguments: [false, true], ["get", "range", "query"])
    func aNewRecordInWhatWasOnlyReadRepeatsTheBody(isSharded: Bool, read: String) async throws {
        try await run(isSharded: isSharded) { client, session, spine in
            let rival = await spine.interleave(before: .writes) {
                try await session.put("k", json: 1, terms: [SpineTerm("ward", "7")])
            }
            try await session.transact { scope in
                let found =
                    switch read {
                    case "get": try await scope.get("k", as: Int.self) ?? 0
                    case "range": try await scope.range(.range(bytes("b"), upTo: bytes("w"))).count
                    default: try await scope.query(.prefix("ward", "")).count
                    }
                try scope.put("a", json: found)
            }
            _ = try await rival.value
            #expect(try await client.get("a", as: Int.self) == 1)
        }
    }

    @Test(arguments: [false, true])
    func readsThatDisagreeAreNeitherReturnedNorThrown(throwing: Bool) async throws {
        struct Unbalanced: Error {}
        try await run { _, session, _ in
            let total = try await session.transact { scope in
                let first = try await scope.get("a", as: Int.self) ?? 0
                if first == 50 { try await transfer(session) }
                let total = try await first + (scope.get("x", as: Int.self) ?? 0)
                if throwing, total != 100 { throw Unbalanced() }
                return total
            }
            #expect(total == 100)
        }
    }

    @Test(arguments: [false, true])
    func scansSeePendingWritesAndAConflictNamesItsCheck(isSharded: Bool) async throws {
        try await run(isSharded: isSharded) { client, session, _ in
            let before = try await client.get(.all).keyValues
            try await session.transact { scope in
                scope.delete("x")
                try scope.put("k", json: 1, terms: [SpineTerm("ward", "7")])
                let found = [
                    try await scope.range(.all).map(\.key),
                    try await scope.query(.range("ward", from: "7", to: "8")).map(\.key),
                    try await scope.query(.range("ward", from: "1", to: "7")).map(\.key),
                ]
                #expect(found == [[bytes("a"), bytes("k")], [bytes("k")], []])
            }
            let outcome = try await session.write(
                [.delete(bytes("a"))],
                checking: [
                    .key(bytes("z"), modRevision: 0), .keys(.from(bytes("w")), are: [before[1]]),
                ])
            var conflict = SpineConflict(write: 2, condition: 0, modRevision: 0, holder: bytes("x"))
            conflict.check = 1
            #expect(outcome == .conflict(conflict))
        }
    }

    @Test func etcdsTransactionsAreRefusedButFeedsAndLongListsWork() async throws {
        try await run { client, session, spine in
            let refusal = await #expect(throws: SpineError.self) {
                try await client.transact { scope in
                    for key in ["a", "x"] { _ = try await scope.get(key, as: Int.self) }
                }
            }
            #expect(refusal?.message.contains("Records/Write") == true)
            var changes = 0
            for try await batch in client.changesAcrossShards(from: .beginning) {
                changes += batch.changes.count
                if changes == 4 { break }
            }
            _ = try await session.write((0..<500).map { .put(bytes("k\($0)"), bytes("0")) })
            let rival = await spine.interleave(before: .reads) { try await transfer(session) }
            let accounts = try await client.entries(prefix: "", as: Int.self)
            try await rival.value
            #expect(accounts.count == 502 && accounts.map(\.value).reduce(0, +) == 100)
        }
    }

    @Test(arguments: [("default", "k"), ("fhir-a", "k"), ("Bank", "k"), ("bank", "")])
    func aBadKeyspaceIsRefused(name: String, key: String) {
        #expect(throws: SpineError.self) { try InMemorySpine(keyspace: name, splitAt: [key]) }
    }
}
