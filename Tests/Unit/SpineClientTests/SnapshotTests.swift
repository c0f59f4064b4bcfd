import SpineClient
import SpineTesting
import Testing

/// If the keyspace is sharded, the keys a, k and x are in three shards.
@Suite struct SnapshotTests {
    private func run(
        isSharded: Bool, _ body: (SpineClient, SpineSession, InMemorySpine) async throws -> Void
    ) async throws {
        func opening(_ client: SpineClient, _ spine: InMemorySpine) async throws {
            try await body(client, client.openSession(), spine)
        }
        guard isSharded else { return try await InMemorySpine.with(opening) }
        try await InMemorySpine.with(keyspace: "bank", splitAt: ["g", "p"], opening)
    }

    private func write(_ value: UInt8, to keys: [String], _ session: SpineSession) async throws {
        _ = try await session.write(
            keys.map { .put(Array($0.utf8), [value], terms: [SpineTerm("ward", "7")]) })
    }

    private func values(_ records: SpineQueryRecords) async throws -> [[UInt8]] {
        try await records.reduce(into: []) { $0.append($1.key + $1.value) }
    }

    @Test(arguments: [false, true]) func readsShowTheStateAtOpening(isSharded: Bool) async throws {
        try await run(isSharded: isSharded) { client, session, _ in
            try await write(1, to: ["a", "b", "x"], session)
            try await client.withSnapshot { opened in
                try await write(2, to: ["a", "k", "x"], session)
                try await client.delete("b")
                let snapshot = client.snapshot(token: opened.token)
                var query = SpineQuery(.exact("ward", "7"))
                query.pageSize = 1
                let wanted: [[UInt8]] = [[97, 1], [98, 1], [120, 1]]
                #expect(try await values(snapshot.records(query)) == wanted)
                #expect(try await values(snapshot.records(in: .all, pageSize: 1)) == wanted)
                #expect(try await values(snapshot.records(in: .key("b"))) == [[98, 1]])
                #expect(try await snapshot.record("x")?.value == [1])
                #expect(try await snapshot.record("k") == nil)
                #expect(try await client.retention().holds.map(\.name) == [opened.status?.hold])
            }
            #expect(try await client.retention().holds == [])
        }
    }

    @Test(arguments: [false, true]) func aSnapshotEnds(isSharded: Bool) async throws {
        try await run(isSharded: isSharded) { client, _, spine in
            let closed = try await client.openSnapshot(for: .seconds(3_600))
            let expired = try await client.openSnapshot(for: .seconds(600))
            // A member that lags still has the hold.
            await spine.fallBehind()
            try await closed.close()
            await spine.advance(by: .seconds(601))
            for (snapshot, cause) in [(closed, "it was closed"), (expired, "it expired at")] {
                let error = await #expect(throws: SpineError.self) {
                    try await snapshot.record("x")
                }
                #expect(error?.isSnapshotEnded == true && error?.message.contains(cause) == true)
            }
        }
    }

    @Test(arguments: [false, true]) func theNumberIsLimited(isSharded: Bool) async throws {
        try await run(isSharded: isSharded) { client, _, _ in
            let first = try await client.openSnapshot()
            for _ in 1..<48 { _ = try await client.openSnapshot() }
            let error = await #expect(throws: SpineError.self) { try await client.openSnapshot() }
            #expect(error?.message.contains("limit of 48 snapshots") == true)
            try await first.close()
            _ = try await client.openSnapshot()
            #expect(try await client.retention().holds.count == 48)
        }
    }

    @Test(arguments: [false, true]) func aFeedNamesTransactions(isSharded: Bool) async throws {
        try await run(isSharded: isSharded) { client, session, _ in
            let written = [["a", "k", "x"], ["a", "b"], ["x"]]
            for keys in written { try await write(1, to: keys, session) }
            var changes: [SpineChange] = []
            let feed =
                isSharded ? client.changesAcrossShards(from: .beginning) : client.changes(from: 1)
            for try await batch in feed {
                changes += batch.changes
                if changes.count == 6 { break }
            }
            let groups = Dictionary(grouping: changes, by: \.transaction).values.sorted {
                $0.count > $1.count
            }
            let keys = groups.map { $0.map { String(decoding: $0.key, as: UTF8.self) }.sorted() }
            #expect(keys == written)
            #expect(
                groups.map { $0[0].transaction?.changeCount } == [isSharded ? 3 : nil, nil, nil])
            let history = try await client.history(of: Array("k".utf8))
            #expect(history.changes.map(\.transaction) == [groups[0][0].transaction])
        }
    }
}
