import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing
import Transfers

/// A plain base and the partitions that it moves into.
///
/// Fault model: a call may be lost, lose its response, or arrive during a later run. Each of these ends the run.
final class MoveWorld {
    struct Lost: Error {}

    private struct Party: TransferParty {
        unowned let world: MoveWorld
        let store: TestRecordService

        func call(_ request: TransferRequest) throws -> TransferPage {
            try world.call(request, store)
        }
    }

    let source: TestRecordService
    let targets: [TestRecordService]
    var faultOneIn = Int.max
    var beforeCall: (inout TransferRequest) throws -> Void = { _ in }
    /// Of the last run.
    private(set) var rowsReadWhileFenced: UInt64 = 0
    private var random: SeededGenerator
    private var delayed: [(TransferRequest, TestRecordService)] = []

    init(_ source: TestRecordService, _ targets: [TestRecordService], seed: UInt64 = 0) {
        (self.source, self.targets, random) = (source, targets, SeededGenerator(seed: seed))
    }

    /// Empty stores with one clock.
    convenience init(seed: UInt64) throws {
        let clock = Atomic<UInt64>(0)
        let tick: @Sendable () -> UInt64 = { clock.add(1, ordering: .relaxed).newValue }
        try self.init(
            TestRecordService(tick: tick), (0..<3).map { _ in try TestRecordService(tick: tick) },
            seed: seed)
    }

    var phase: TransferState.Phase { get throws { try source.reader().transfer.phase } }

    func pick(_ count: Int) -> Int { .random(in: 0..<count, using: &random) }
    func party(_ store: TestRecordService) -> any TransferParty { Party(world: self, store: store) }

    /// Runs the move until a run meets no fault.
    @discardableResult func move(
        observe: @escaping (PartitionMove.Event) throws -> Void
    ) throws -> UInt64 {
        for run: UInt64 in 0..<1_000 {
            rowsReadWhileFenced = 0
            do {
                var move = try PartitionMove(
                    party(source), named: "fhir-old", into: "fhir", targets.map(party), run: run,
                    batchBytes: 300,
                    place: PartitionLayout(count: targets.count).destination, observe: observe)
                return try move.run()
            } catch is Lost {
            } catch let failure as TransferFailure
                where failure.description.hasPrefix("another command")
            {}
        }
        throw Lost()
    }

    /// The partitions' indexers, without shared definitions.
    func index(on event: PartitionMove.Event) throws {
        for store in targets where event == .awaitingIndex {
            while let step = try Reindexing.nextCommand(SearchView(store.reader())) {
                try store.apply(.derived(step), nil)
            }
        }
    }

    private func call(_ asked: TransferRequest, _ store: TestRecordService) throws -> TransferPage {
        var request = try TransferRequest(decoding: asked.encoded)
        try beforeCall(&request)
        if pick(12) == 0, let (late, receiver) = delayed.popLast() { _ = try serve(late, receiver) }
        guard pick(faultOneIn) == 0 else { return try serve(request, store) }
        if case .apply = request, pick(2) == 0 {
            delayed.append((request, store))
        } else if pick(2) == 0 {
            _ = try serve(request, store)
        }
        throw Lost()
    }

    private func serve(_ request: TransferRequest, _ store: TestRecordService) throws
        -> TransferPage
    {
        switch request {
        case .read(let read):
            var limits = RecordReader.TransferLimits()
            limits.rows = 4
            let page = try store.reader().page(read, limits)
            if page.state.phase == .fenced { rowsReadWhileFenced += page.count }
            return page
        case .apply(let command): try store.apply(.transfer(command), nil)
        case .hold(let text, let revision, let seconds):
            let name = Bytes(text.utf8)
            let hold = RetentionCommand.hold(name: name, revision: revision, seconds: seconds)
            try store.apply(.retention(seconds == 0 ? .release(name: name) : hold), nil)
        }
        return try store.reader().page(.status)
    }

    /// Creates, refiles, deletes or expunges a record, if the source serves.
    func write() throws {
        guard try phase == .serving else { return }
        let (id, patient) = (pick(6), "'subject':{'reference':'Patient/p\(pick(9))'}")
        let choices: [(String, String)] = [
            ("Observation/\(id)", "'resourceType':'Observation',\(patient)"),
            ("Observation/\(pick(40))", "'resourceType':'Observation',\(patient)"),
            ("Flag/hot", "'resourceType':'Flag',\(patient)"),
            ("Provenance/\(id)", "'target':[{'reference':'Observation/\(pick(6))'}]"),
            ("Patient/p\(id)", ""), ("$subscription/s", ""),
            (["$export/e", "$holds", "$request/r"][id % 3], ""),
        ]
        let (name, members) = choices[pick(choices.count)]
        let (key, value) = (Bytes(name.utf8), Bytes("{\(members)}".replacing("'", with: "\"").utf8))
        switch pick(10) {
        case 0 where name.first != "$": try source.apply(.expunge(key: key), nil)
        case 1:
            try source.apply(TxnRequest(success: [.deleteRange(.init(range: .key(key)))]))
        case let kind:
            let keys = kind == 2 ? [key, Bytes("Basic/\(id)".utf8)] : [key]
            try source.apply(TxnRequest(success: keys.map { .put(.init(key: $0, value: value)) }))
        }
    }

    static func versions(in store: TestRecordService) throws -> [RecordVersion] {
        let reader = try store.reader()
        return try VersionRow.decodeAll(
            reader.page(
                .versions(.everything, after: nil, through: reader.revision, floor: .none, .rows)
            ).content)
    }

    /// The source is the model.
    func expectMoved(_ count: UInt64) throws {
        let (all, layout) = (try Self.versions(in: source), PartitionLayout(count: targets.count))
        let model = Dictionary(grouping: all, by: \.key)
        let parts = try targets.map { Dictionary(grouping: try Self.versions(in: $0), by: \.key) }
        #expect(Int(count) == all.count { $0.key[0] != UInt8(ascii: "$") })
        for key in Set(model.keys).union(parts.flatMap(\.keys)) {
            let (name, expected) = (String(decoding: key, as: UTF8.self), model[key] ?? [])
            let found: [[RecordVersion]] = parts.compactMap { $0[key] }
            let isRight: Bool =
                switch name {
                case "$export/e": found.isEmpty
                case "$holds", "$subscription/s":
                    parts.allSatisfy { $0[key]?.last?.content == expected.last?.content }
                case _ where layout.directory(of: key).isFixed:
                    found.count == 1
                        && parts[layout.directory(of: key).partition - 1][key] == expected
                default: found == [expected]
                }
            #expect(isRight, "\(name)")
        }
        let phases = try ([source] + targets).map { try $0.reader().transfer.phase }
        #expect(phases == [.fenced, .serving, .serving, .serving])
    }
}
