import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

/// Random histories with an intruder, a recovery, a client that writes meanwhile, and a replay that crashes.
@Suite struct ReplayModelTests {
    private struct Step {
        var author: String
        /// By record. 0 is a deletion.
        var changes: [Int: (before: Int, after: Int)] = [:]
    }

    private static let records = 0..<14
    /// Later values are few, so that they recur.
    private static let (firstValue, clientValue) = (9, 8)

    private static func write(
        _ values: [Int: Int], as author: String, apart: Bool = false, _ admin: FHIRClient,
        _ bases: TestBases
    ) async throws {
        let entries: [JSONValue] = values.sorted { $0.key < $1.key }.map { record, value in
            let request: JSONValue = [
                "method": value == 0 ? "DELETE" : "PUT", "url": .string("Basic/r\(record)"),
            ]
            let resource: JSONValue = [
                "resourceType": "Basic", "id": .string("r\(record)"),
                "code": ["text": .string("\(value)")],
                "subject": ["reference": .string(apart ? "Patient/p\(record)" : "Patient/p")],
            ]
            return value == 0 ? ["request": request] : ["request": request, "resource": resource]
        }
        let reply = try await admin.with("system/*.cruds", actor: author).post(
            String(bases.records.dropLast()),
            ["resourceType": "Bundle", "type": "transaction", "entry": .array(entries)])
        try #require(reply.status == 200, "\(reply.issue)")
    }

    private static func steps(_ random: inout SeededGenerator) -> [Step] {
        var values = records.map { _ in firstValue }
        return (0..<40).map { number in
            var step = Step(
                author: number > 15 && Int.random(in: 0..<6, using: &random) == 0
                    ? "intruder" : Bool.random(using: &random) ? "ann" : "bob")
            for record in records.shuffled(using: &random).prefix(
                Int.random(in: 1...2, using: &random))
            {
                let value = (values[record] + Int.random(in: 1...2, using: &random)) % 3
                step.changes[record] = (values[record], value)
                values[record] = value
            }
            return step
        }
    }

    @Test(arguments: [ServiceLayout.shared, .partitioned], 1...4)
    func aReplayDoesWhatTheModelDoes(layout: ServiceLayout, seed: Int) async throws {
        let start = Dictionary(uniqueKeysWithValues: Self.records.map { ($0, Self.firstValue) })
        try await withServices(layout) { admin, _, bases in
            var random = SeededGenerator(seed: UInt64(seed))
            let steps = Self.steps(&random)
            try await Self.write(start, as: "ann", admin, bases)
            var (archive, point) = try (TestArchive(admin, bases), TestRestorePoint(admin, bases))
            for step in steps {
                try await Self.write(step.changes.mapValues(\.after), as: step.author, admin, bases)
            }
            try archive.close()
            try #require(archive.transactions.count == steps.count)
            try await point.undo(restoring: seed.isMultiple(of: 2))
            try await Self.check(steps, archive, admin, bases, seed: seed)
        }
    }

    private static func check(
        _ steps: [Step], _ archive: TestArchive, _ admin: FHIRClient, _ bases: TestBases, seed: Int
    ) async throws {
        // A record that is first written early would set nearly everything aside.
        let taken: Int =
            records.last { record in !steps.prefix(10).contains { $0.changes[record] != nil } } ?? 0
        var values = records.map { $0 == taken ? clientValue : firstValue }
        try await write([taken: clientValue], as: "client", admin, bases)
        var applied: [Int] = []
        for (index, step) in steps.enumerated()
        where step.author != "intruder" && step.changes.allSatisfy({ values[$0] == $1.before }) {
            for (record, change) in step.changes { values[record] = change.after }
            applied.append(index)
        }
        let store = archive.groups[archive.transactions[0].group].store
        try #require(applied.count >= 8)
        for _ in 0..<applied.count / 4 { store.interfere { _ in } }
        store.interfere { $0.fail(.unavailable(reason: "crash")) }
        await #expect(throws: FHIRFailure.self) { try await archive.replay(batch: 7) }
        for batch in [3 * seed, 100] {
            let outcomes = try await archive.replay(batch: batch)
            #expect(outcomes.filter { $1 == .replayed }.keys.sorted() == applied, "\(outcomes)")
            #expect(!outcomes.values.contains(.present) && outcomes.count > applied.count)
        }
        for record in records {
            let history = try archive.history(of: "Basic/r\(record)")
            let text = try history[0].content.flatMap {
                try JSONParser.parse($0.value)["code"]?["text"]?.string
            }
            #expect(text ?? "0" == "\(values[record])")
            let expected: [Authorship] = applied.filter { steps[$0].changes[record] != nil }.map {
                let origin = Authorship.Origin(archive.transactions[$0].changes[0].after)
                return Authorship(author: steps[$0].author, .replay(origin, first: origin))
            }
            #expect(history.reversed().map(\.authorship).filter { $0.origin != nil } == expected)
        }
    }

    @Test(arguments: [true, false])
    func aTransactionAcrossPartitionsIsReplayedWholeAndOnce(restoring: Bool) async throws {
        try await withServices(.partitioned) { admin, _, bases in
            func write(_ records: Range<Int>, _ value: Int) async throws {
                try await Self.write(
                    Dictionary(uniqueKeysWithValues: records.map { ($0, value) }), as: "ann",
                    apart: true, admin, bases)
            }
            try await write(0..<12, 1)
            try await write(0..<1, 2)
            var (archive, point) = try (TestArchive(admin, bases), TestRestorePoint(admin, bases))
            for (records, value) in [(0..<6, 3), (0..<6, 0), (0..<6, 4), (6..<12, 5)] {
                try await write(records, value)
            }
            try archive.close()
            try #require(archive.transactions.count == 4)
            try #require(Set(archive.transactions[0].changes.map(\.after.modRevision)).count > 1)
            try await point.undo(restoring: restoring)
            try await write(11..<12, 6)
            for _ in 0..<2 {
                #expect(
                    try await archive.replay() == [
                        0: .replayed, 1: .replayed, 2: .replayed,
                        3: .setAside("Basic/r11 has been written since"),
                    ])
            }
            for record in 0..<12 {
                let origins = try archive.history(of: "Basic/r\(record)").compactMap(
                    \.authorship.origin)
                let last = archive.transactions[2].changes.first { $0.name == "Basic/r\(record)" }
                #expect(origins.count == (record < 6 ? 3 : 0))
                #expect(origins.first == last.map { Authorship.Origin($0.after) })
            }
        }
    }

    @Test func aRevertLeavesSomeTransactionsWholeAndOthersInPart() async throws {
        try await withServices(.shared) { admin, _, bases in
            var archive = try TestArchive(admin, bases)
            for values in [[0: 1], [0: 0], [1: 1, 2: 1], [3: 1], [4: 1]] {
                try await Self.write(values, as: "ann", admin, bases)
            }
            // The revert sees no change of a record that was created and then deleted.
            try await Self.write([3: 0], as: "intruder", admin, bases)
            try archive.close()
            try await Self.write([4: 0], as: "client", admin, bases)
            try await archive.revert { $0 != "Basic/r2" }
            #expect(
                try await archive.replay() == [
                    0: .present, 1: .present, 2: .replayed, 3: .replayed, 4: .present,
                ])
            #expect(try await admin.ids("Basic?_sort=_id") == "r1 r2 r3")
            #expect(try archive.history(of: "Basic/r2").count == 1)
            #expect(try await admin.get("Basic/r1/_history").says("urn:spine:replay:time"))
        }
    }

    @Test func aClientsWriteJustBeforeTheCommitIsKept() async throws {
        try await withServices(.shared) { admin, _, bases in
            var archive = try TestArchive(admin, bases)
            try await admin.store(
                "Patient/p\nBasic/b 'subject':{'reference':'Patient/p'}\nBasic/c 'subject':{'reference':'Basic/b'}"
            )
            try archive.close()
            try await archive.revert()
            let key = Bytes("Basic/b".utf8)
            admin.service.interfere { _ in }
            admin.service.interfere { store in
                FHIRContext.$current.withValue(nil) {
                    _ = try? store.apply(
                        TxnRequest(success: [.put(PutRequest(key: key, value: [1]))]))
                }
            }
            let outcomes = try await archive.replay()
            #expect(outcomes[0] == .replayed && outcomes[1] != .replayed)
            #expect(try archive.history(of: "Basic/b")[0].content?.value == [1])
        }
    }

    @Test func aDamagedBlockOfNumbersIsListed() async throws {
        try await withServices(.shared) { admin, _, bases in
            var archive = try TestArchive(admin, bases)
            let block = PutRequest(key: ReplayedRecords.blockPrefix + "a".utf8, value: [1])
            _ = try admin.service.apply(TxnRequest(success: [.put(block)]))
            try archive.close()
            #expect(
                try await archive.replay() == [
                    0: .setAside("its block of NHS numbers cannot be read")
                ])
        }
    }

    @Test func authorshipsSurviveTheirStoredForm() {
        var random = SeededGenerator(seed: 1)
        func origin() -> Authorship.Origin {
            .init(
                revision: Revision(.random(in: 1 ... .max, using: &random)),
                time: UTCTime(microseconds: random.next() >> 6))
        }
        for _ in 0..<200 {
            let name = String(
                (0..<Int.random(in: 0...127, using: &random)).map { _ in
                    "é@ 1".randomElement(using: &random)!
                })
            for kind in [Authorship.Kind.direct, .revert, .replay(origin(), first: origin())] {
                let stored = Authorship(author: name.isEmpty ? nil : name, kind).stored
                let read = Authorship(stored: stored)
                #expect(read.kind == kind && stored?.utf8.count ?? 0 <= RecordLimits.actorBytesMax)
                #expect(read.author ?? "" == name || name.utf8.count > 177)
            }
            #expect(Authorship(stored: "ann\u{1F}" + name).author == "ann")
        }
    }
}
