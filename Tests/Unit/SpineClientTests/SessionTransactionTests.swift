import SpineClient
import SpineTesting
import Testing

@Suite struct SessionTransactionTests {
    /// Adds 1 to a counter that is indexed by its value.
    @discardableResult
    private func increment(_ session: SpineSession) async throws -> Int {
        try await session.transact { scope in
            let count = (try await scope.get("count", as: Int.self) ?? 0) + 1
            try scope.put(
                "count", json: count, contentType: "application/json",
                terms: [SpineTerm("count", "\(count)")])
            return count
        }
    }

    @Test(arguments: [SpineFault.lostAnswer, .lostRequest, .heldRequest, .noLeader])
    func aCommitIsAppliedOnceWithItsTerms(fault: SpineFault) async throws {
        try await InMemorySpine.with { client, spine in
            let session = try await client.openSession()
            await spine.fail(fault, next: .writes)
            #expect(try await increment(session) == 1)
            await spine.deliver()
            let record = try #require(try await client.record("count"))
            #expect(record.keyValue.version == 1)
            #expect(record.terms == [SpineTerm("count", "1")])
            #expect(record.contentType == "application/json")
        }
    }

    @Test func termsAreRemovedOnlyOnRequest() async throws {
        try await InMemorySpine.with { client, _ in
            let (session, key) = (try await client.openSession(), Array("count".utf8))
            try await increment(session)
            await #expect(throws: SpineError.self) { try await client.put("count", "7") }
            await #expect(throws: SpineError.self) { try await session.put("count", "7") }
            await #expect(throws: SpineError.self) {
                try await session.transact { $0.put(key, [0x37]) }
            }
            #expect(try await client.record("count")?.keyValue.version == 1)
            _ = try await session.write([.put(key, [0x37]).removingTerms()])
            #expect(try await client.record("count")?.terms == [])
            try await increment(session)
            try await session.transact { scope in
                scope.put(key, [0x37])
                scope.allowRemovingTerms(of: key)
            }
            #expect(try await client.record("count")?.terms == [])
        }
    }

    @Test func aConflictRunsTheBodyAgain() async throws {
        try await InMemorySpine.with { client, spine in
            let session = try await client.openSession()
            // First on a missing record, then on an existing one.
            for before in [0, 2] {
                let rival = await spine.interleave(before: .writes) { try await increment(session) }
                #expect(try await increment(session) == before + 2)
                #expect(try await rival.value == before + 1)
            }
        }
    }

    @Test(arguments: [false, true])
    func readsShareOneRevision(isCompacted: Bool) async throws {
        try await InMemorySpine.with { client, spine in
            let session = try await client.openSession()
            for key in ["a", "b"] { try await client.put(key, json: 1) }
            let seen = try await session.transact { scope in
                let first = try await scope.get("a", as: Int.self)
                if first == 1 {
                    for key in ["a", "b"] { try await client.put(key, json: 2) }
                    if isCompacted { await spine.compact() }
                }
                return [first, try await scope.get("b", as: Int.self)]
            }
            #expect(seen == (isCompacted ? [2, 2] : [1, 1]))
        }
    }

    @Test func theBodySeesItsOwnWritesAndTheyCommitTogether() async throws {
        try await InMemorySpine.with { client, _ in
            try await client.put("old", json: 1)
            let seen = try await client.openSession().transact { scope in
                scope.delete("old")
                for key in ["a", "b"] { try scope.put(key, json: 2) }
                return [
                    try await scope.get("old", as: Int.self),
                    try await scope.get("a", as: Int.self),
                ]
            }
            #expect(seen == [nil, 2])
            let stored = try await client.entries(prefix: "")
            #expect(stored.map(\.key) == ["a", "b"])
            #expect(Set(stored.map(\.modRevision)).count == 1)
        }
    }

    @Test func aFailedTransactionWritesNothing() async throws {
        struct Abandoned: Error {}
        try await InMemorySpine.with { client, _ in
            let session = try await client.openSession()
            await #expect(throws: Abandoned.self) {
                try await session.transact { scope -> Void in
                    try scope.put("a", json: 1)
                    throw Abandoned()
                }
            }
            #expect(try await client.get("a") == nil)
        }
    }

    @Test func aQueryIsDecodedAcrossPages() async throws {
        try await InMemorySpine.with { client, _ in
            let session = try await client.openSession()
            for number in 1...5 {
                let parity = SpineTerm("parity", number % 2 == 0 ? "even" : "odd")
                _ = try await session.put("n/\(number)", json: number, terms: [parity])
            }
            var query = SpineQuery(.exact("parity", "odd"))
            (query.pageSize, query.parts) = (2, .keys)
            let odd = try await client.entries(matching: query, as: Int.self)
            #expect(odd.map(\.key) == ["n/1", "n/3", "n/5"])
            #expect(odd.map(\.value) == [1, 3, 5])
            await #expect(throws: SpineValueError.self) {
                try await client.entries(matching: query, as: String.self)
            }
        }
    }
}

@Suite struct InterleaveTests {
    @Test func aPausedReadSeesTheActionsWriteEvenIfTheActionThrows() async throws {
        struct Failed: Error {}
        try await InMemorySpine.with { client, spine in
            let action = await spine.interleave(before: .reads) { () -> Void in
                try await client.put("k", "written")
                throw Failed()
            }
            let value = try await client.get("k")
            #expect(value == "written")
            await #expect(throws: Failed.self) { try await action.value }
        }
    }

    @Test func anActionWithoutARequestIsCancelled() async throws {
        let unused = try await InMemorySpine.with { client, spine in
            let cancelled = await spine.interleave(before: .reads) { 1 }
            cancelled.cancel()
            await #expect(throws: CancellationError.self) { try await cancelled.value }
            let value = try await client.get("k")
            #expect(value == nil)
            return await spine.interleave(before: .writes) { 2 }
        }
        await #expect(throws: CancellationError.self) { try await unused.value }
    }
}
