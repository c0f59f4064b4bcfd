import EarlierTerms
import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// Generates Patients whose entries cover most of their record terms, and lookups for them.
struct PatientTerms {
    private static let day: Int64 = 86_400_000_000
    private static let systems = ["", "a", "ab", "b", "https://fhir.nhs.uk/Id/nhs-number"]
    private static let codes = ["", "1", "12", "2", String(repeating: "9", count: 260)]
    private static let names = ["Ng", "Nga", "NG", "ng", "Zoe", "Abe", "'t"]

    var random: SeededGenerator
    let keyCount: Int
    private var written: [IndexTerm] = [term("Patient._id", "1")]

    init(seed: UInt64, keyCount: Int) {
        (random, self.keyCount) = (SeededGenerator(seed: seed), keyCount)
    }

    mutating func below(_ count: Int) -> Int { Int.random(in: 0..<count, using: &random) }

    mutating func key() -> Bytes {
        bytes("\(below(12) == 0 ? "Other" : "Patient")/\(below(keyCount))")
    }

    private static func head(_ name: String) -> Bytes {
        RetiredTerms.fhir.type(in: bytes(name), before: ".")?.name(bytes(name))?.head ?? []
    }

    private static func time(_ microseconds: Int64) -> Bytes {
        withUnsafeBytes(of: (UInt64(bitPattern: microseconds) ^ (1 << 63)).bigEndian) { Bytes($0) }
    }

    /// Now and then a part is only among the record's terms, or only among the derived ones.
    mutating func terms(of key: Bytes) -> (own: [IndexTerm], derived: [Bytes]) {
        var own = [term("_method", "POST")]
        var derived: Set<Bytes> = [[1, 1]]
        func add(_ terms: [String: Bytes], _ name: String, _ rest: Bytes, chance: Int) {
            if chance != 0 { own += terms.map { IndexTerm(name: bytes($0.key), value: $0.value) } }
            if chance != 1 { derived.insert(Bytes((Self.head(name) + rest).prefix(256))) }
        }
        let id = Bytes(key.drop { $0 != UInt8(ascii: "/") }.dropFirst())
        if below(10) > 0 {
            own.append(
                IndexTerm(name: bytes("Patient._id"), value: below(10) == 0 ? bytes("1") : id))
        }
        for _ in 0..<below(3) {
            let (system, code) = (bytes(Self.systems[below(5)]), bytes(Self.codes[below(5)]))
            add(
                ["Patient.identifier": code, "Patient.identifier|": system + [0] + code],
                "Patient.identifier", code + [0] + system, chance: below(10))
        }
        for _ in 0...below(2) {
            let name = Self.names[below(2) == 0 ? 0 : below(7)]
            let folded = bytes(name.lowercased())
            add(
                ["Patient.family": folded, "Patient.family:exact": bytes(name)], "Patient.family",
                folded, chance: below(10))
        }
        let start = Int64(below(5) - 2) * Self.day
        let end = start + (below(8) == 0 ? 31 : 1) * Self.day
        let offset = Int64([0, -1, 5, -12, 12, -14][below(6)]) * 3_600_000_000
        add(
            [
                "Patient.birthdate": Self.time(start) + Self.time(end),
                "Patient.birthdate:end": Self.time(end),
            ], "Patient.birthdate", Self.time(start + offset) + Self.time(end + offset),
            chance: below(10))
        own.sort()
        written += own
        return (own, derived.sorted { $0.precedes($1) })
    }

    mutating func someTerm() -> IndexTerm { written[below(written.count)] }

    mutating func match() -> TermMatch {
        let chosen = someTerm()
        let others = written.filter { $0.name == chosen.name }
        func bound(_ value: Bytes, _ choice: Int) -> Bytes? {
            [
                nil, value, value + [0], Bytes(value.prefix(value.count / 2)),
                Bytes(value.dropLast()),
            ][choice]
        }
        switch below(3) {
        case 0: return TermMatch(name: chosen.name, values: .exact(chosen.value))
        case 1:
            return TermMatch(
                name: chosen.name, values: .prefix(bound(chosen.value, below(5)) ?? []))
        default:
            let other = others[below(others.count)].value
            return TermMatch(
                name: chosen.name,
                values: .range(from: bound(chosen.value, below(5)), to: bound(other, below(5))))
        }
    }

    /// A put with an entry, without one or oversized, or a deletion.
    mutating func write() -> Command.Body {
        let key = key()
        let (own, derived) = terms(of: key)
        let put = Operation.put(PutRequest(key: key, value: [1], terms: own))
        switch below(12) {
        case 0: return .operation(put)
        case 1: return .operation(.deleteRange(DeleteRangeRequest(range: .key(key))))
        case let choice:
            let terms = DerivedTerms(key: key, terms: choice == 2 ? nil : derived)
            return .derived(
                .txn(TxnRequest(success: [put]), generation: 7, terms: [terms], guards: []))
        }
    }

    /// A step that gives a record an entry, which need not fit its terms.
    mutating func step(in shard: Shard, pass: UInt64) throws -> Command.Body {
        let key = key()
        let revision = try shard.store.makeReader().record(key)?.modRevision ?? .none
        let terms = DerivedTerms(key: key, terms: terms(of: key).derived)
        return .derived(
            .step(pass: pass, entries: [.init(revision: revision, terms: terms)], advance: nil))
    }
}

extension Shard {
    /// The keys that a condition or a check finds.
    func keys(matching match: TermMatch) throws -> [Bytes] {
        var keys: [Bytes] = []
        try store.makeReader().shard().forEachHolder(of: match, within: nil) {
            if !keys.contains($0) { keys.append($0) }
            return true
        }
        return keys
    }

    /// The same from the records alone.
    func scannedKeys(matching match: TermMatch) throws -> [Bytes] {
        let places: [QueryPosition] = try range(RangeRequest(range: .everything)).records.compactMap
        { record in
            record.terms.first(where: match.matches).map {
                QueryPosition(alternative: 0, value: $0.value, key: record.key)
            }
        }
        return places.sorted().map(\.key)
    }

    func scrub() throws { _ = try store.checkRows(from: [], bytesTarget: .max) }
}

/// Log entries of release 0.5.0 may have conditions on terms without rows.
@Suite struct CoveredTermTests {
    private static let begin = Command.Body.derived(
        .begin(generation: 7, definition: [1], replacing: 0))
    private static let cover = Command.Body.derived(.pack(epoch: 0, rows: 0))

    /// The twin applies one entry at a time, and keeps every row.
    @Test(arguments: [(1, 12), (2, 12), (3, 40), (4, 300)] as [(UInt64, Int)])
    func lookupsAgreeWithAShardThatHasAllRows(seed: UInt64, keyCount: Int) throws {
        var patients = PatientTerms(seed: seed, keyCount: keyCount)
        let (lean, twin) = (try Shard(.fhir), try Shard(.fhir))
        for shard in [lean, twin] { try shard.run(Self.begin) }
        for round in 0..<20 {
            var (batch, expected) = ([LogEntry](), [CommandOutcome]())
            func add(_ body: Command.Body, forTwin: Command.Body? = nil) throws {
                batch.append(entry(twin.store.appliedIndex.rawValue + 1, body))
                expected.append(try twin.run(forTwin ?? body))
            }
            if round == 3 { try add(Self.cover, forTwin: Self.begin) }
            if round > 8, let pack = try packing(lean) { try add(pack, forTwin: Self.begin) }
            for _ in 0..<(8 + keyCount / 10) {
                try add(patients.write())
                switch patients.below(12) {
                case 0: try add(.expunge(key: patients.key()))
                case 1, 2: try add(try patients.step(in: twin, pass: 1))
                case 3...6: try add(Self.conditional(&patients))
                default: break
                }
            }
            #expect(try lean.store.apply(batch).map(\.outcome) == expected)
            try lean.scrub()
            for _ in 0..<6 {
                let match = patients.match()
                #expect(try lean.keys(matching: match) == twin.scannedKeys(matching: match))
            }
        }
        #expect(try lean.rows(.index).count < twin.rows(.index).count)
    }

    private func packing(_ shard: Shard) throws -> Command.Body? {
        let state = try shard.store.makeReader().derivedState()?.packing
        return .derived(
            .pack(epoch: (state?.epoch ?? 0) + (state?.cursor == nil ? 1 : 0), rows: 400))
    }

    private static func conditional(_ patients: inout PatientTerms) -> Command.Body {
        let term = patients.someTerm()
        let conditions: [[RecordCondition]] = [
            [.termUnused(term)], [.termHeldByThisOnly(term)], [],
        ]
        let write = RecordWrite(
            key: patients.key(), change: .delete, conditions: conditions[patients.below(3)])
        var batch = RecordBatch([write])
        batch.checks = [RecordCheck(.term(patients.match()), expected: [])]
        return .write(batch, nil)
    }

    private func patient(_ number: Int, family: String) throws -> (
        put: Operation, terms: DerivedTerms
    ) {
        let key = "Patient/\(number)"
        let head = try #require(
            RetiredTerms.fhir.type(in: bytes(key), before: "/")?.name(bytes("Patient.family"))
        ).head
        return (
            put(key, "v", [term("Patient._id", "\(number)"), term("Patient.family", family)]),
            DerivedTerms(key: bytes(key), terms: [head + bytes(family)])
        )
    }

    @Test func aPassDeletesTheCoveredRowsAndWritesTheOthers() throws {
        let shard = try Shard(.fhir)
        let (put, terms) = try patient(1, family: "ng")
        try shard.run(put)
        try shard.run(Self.begin)
        try shard.run(Self.cover)
        #expect(try shard.rows(.index).count == 2)
        func step(_ terms: DerivedTerms) throws {
            try shard.run(
                .derived(
                    .step(
                        pass: 2, entries: [.init(revision: Revision(2), terms: terms)], advance: nil
                    )))
        }
        try step(terms)
        #expect(try shard.rows(.index).isEmpty)
        try step(DerivedTerms(key: terms.key, terms: []))
        #expect(try shard.rows(.index).count == 1)
    }

    @Test func conditionsThatTakeTooManyStepsAreRefused() throws {
        var limits = CommandLimits.first
        limits.lookupStepsMax = 200
        let (shard, name) = (try Shard(.fhir, limits: limits), bytes("Patient.family"))
        try shard.run(Self.begin)
        try shard.run(Self.cover)
        // The holders of `late` are many, and come last in key order. Most records lack the term of their id.
        var all = try (1_000..<1_500).map {
            try patient($0, family: $0 == 1_000 ? "rare" : $0 < 1_300 ? "early" : "late")
        }
        for number in 1..<300 {
            all[number].put = put(
                "Patient/\(1_000 + number)", "v", [term("Patient.family", "early")])
        }
        try shard.run(
            .derived(
                .txn(
                    TxnRequest(success: all.map(\.put)), generation: 7, terms: all.map(\.terms),
                    guards: [])))
        func batch(_ conditions: [RecordCondition], checking match: TermMatch? = nil)
            -> Command.Body
        {
            var batch = RecordBatch([
                RecordWrite(key: bytes("Patient/1000"), change: .delete, conditions: conditions)
            ])
            batch.checks = match.map { [RecordCheck(.term($0), expected: [])] } ?? []
            return .write(batch, nil)
        }
        let isOnly = RecordCondition.termHeldByThisOnly(term("Patient.family", "rare"))
        let costly: [Command.Body] = [
            batch([.termUnused(term("Patient.family", "late"))]),
            batch([], checking: TermMatch(name: name, values: .prefix(bytes("l")))),
            batch(
                [],
                checking: TermMatch(
                    name: bytes("Patient._id"), values: .range(from: bytes("1001"), to: nil))),
        ]
        let revision = shard.store.revision
        for command in costly {
            #expect(try shard.refusal(command) == .lookupTooCostly(limit: 200))
        }
        #expect(try shard.refusal(batch([.termUnused(term("Patient.family", "early"))])) == nil)
        #expect(shard.store.revision == revision)
        #expect(try shard.refusal(batch([isOnly])) == nil)
        #expect(shard.store.revision == revision.next)
    }
}
