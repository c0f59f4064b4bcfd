import Primitives
import RocksDBEngine
import StorageEngine
import Testing

/// What takes the place of whole ranges: all at once, durably, and nothing beside them.
@Suite final class ReplacementTests: EngineSuite {
    private let spans = [KeySpan(lower: [1], upper: [2]), KeySpan(lower: [3], upper: [3, 9])]

    private func fill(_ engine: any StorageEngine, _ value: UInt8) throws {
        for first in UInt8(0)..<5 {
            for second in UInt8(0)..<12 { try engine.put([first, second], [value]) }
        }
    }

    private func install(
        _ entries: [Entry], in engine: any StorageEngine, _ spans: [KeySpan]
    ) throws {
        let replacement = try engine.makeReplacement(of: spans)
        for entry in entries { try replacement.add(entry.key, entry.value) }
        try replacement.install()
    }

    @Test(arguments: EngineKind.allCases)
    func theRangesHoldWhatWasAddedAndNothingElse(_ kind: EngineKind) throws {
        let subject = try makeSubject(kind)
        try fill(subject.engine, 1)
        try subject.engine.flush()
        try fill(subject.engine, 2)
        let view = try subject.engine.makeReadView()
        let before = try view.entries()
        let new = [Entry(key: [1], value: []), Entry(key: [1, 5], value: [7])]
        try install(new, in: subject.engine, spans)
        // Of what lies beside the ranges nothing has changed.
        let rest = before.filter { entry in !spans.contains { $0.contains(entry.key) } }
        let expected = (rest + new).sorted { $0.key.lexicographicallyPrecedes($1.key) }
        #expect(try subject.engine.makeReadView().entries() == expected)
        #expect(try subject.engine.value(for: [1, 4]) == nil)
        #expect(try subject.engine.persistedValue(for: [1, 5]) == [7])
        #expect(try subject.engine.persistedValue(for: [0, 0]) == [2])
        #expect(try view.entries() == before, "an older view has changed")
        try subject.crash(seed: 3)
        #expect(try subject.engine.makeReadView().entries() == expected)
        // And goes on as any other keys.
        try subject.engine.put([1, 5], [8])
        try subject.engine.delete([1])
        #expect(try subject.engine.value(for: [1, 5]) == [8])
        #expect(try subject.engine.value(for: [1]) == nil)
        try subject.restart()
        #expect(try subject.engine.value(for: [1, 5]) == [8])
    }

    @Test(arguments: EngineKind.allCases)
    func whatIsNotInstalledLeavesNothing(_ kind: EngineKind) throws {
        let subject = try makeSubject(kind)
        try fill(subject.engine, 1)
        try subject.engine.flush()
        let before = try subject.engine.makeReadView().entries()
        do {
            let replacement = try subject.engine.makeReplacement(of: spans)
            try replacement.add([1, 1], [9])
        }
        #expect(try subject.engine.makeReadView().entries() == before)
        let halfDone = try subject.engine.makeReplacement(of: spans)
        try halfDone.add([1, 1], [9])
        try subject.crash(seed: 4)
        #expect(try subject.engine.makeReadView().entries() == before)
        withExtendedLifetime(halfDone) {}
    }

    /// Keys of two ranges say the same number, which only replacements change: whoever sees two saw a
    /// half-installed state. Keys beside them are written all the time.
    @Test(arguments: EngineKind.allCases)
    func readersSeeTheOldStateOrTheNewOne(_ kind: EngineKind) async throws {
        let engine = try makeEngine(kind)
        let rounds = UInt8(25)
        func state(_ round: UInt8) -> [Entry] {
            [[1], [1, 7], [3], [3, 7]].map { Entry(key: $0, value: [round]) }
        }
        try install(state(0), in: engine, spans)
        try await withThrowingTaskGroup(of: Void.self) { [spans] group in
            group.addTask {
                for round in 1...rounds {
                    let replacement = try engine.makeReplacement(of: spans)
                    for entry in state(round) { try replacement.add(entry.key, entry.value) }
                    try replacement.install()
                }
            }
            group.addTask {
                var number: UInt8 = 0
                while try engine.value(for: [1]) != [rounds] {
                    number &+= 1
                    try engine.put([2, number], Bytes(repeating: number, count: 500))
                    #expect(try engine.value(for: [2, number])?.first == number)
                    await Task.yield()
                }
            }
            group.addTask {
                var seen: UInt8 = 0
                while seen < rounds {
                    let view = try engine.makeReadView()
                    let round = try view.value(for: [3, 7])?.first ?? 0
                    #expect(round >= seen)
                    let found = try view.entries(lower: [1], upper: [2]) + view.entries(lower: [3])
                    #expect(found == state(round))
                    guard round >= seen, found == state(round) else { return }
                    seen = round
                    await Task.yield()
                }
            }
            try await group.waitForAll()
        }
    }

    /// Replacements among batches, flushes, merging, restarts and crashes, beside a dictionary.
    @Test(arguments: EngineKind.allCases, Array(1...12) as [UInt64])
    func everyStepAgreesWithTheModel(_ kind: EngineKind, seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let subject = try makeSubject(kind)
        var states: [[Bytes: Bytes]] = [[:]]
        func key(_ first: UInt8) -> Bytes {
            [first, UInt8.random(in: 0..<30, using: &generator)]
        }
        for step in 0..<120 {
            var now = states[states.count - 1]
            switch Int.random(in: 0..<20, using: &generator) {
            case 0..<13:
                let key = key(UInt8.random(in: 0..<5, using: &generator))
                let count = Int.random(in: 0..<9_000, using: &generator)
                now[key] = Bytes(repeating: UInt8(step), count: count)
                try subject.engine.put(key, now[key]!)
                states.append(now)
            case 13..<16:
                let first = UInt8.random(in: 0..<4, using: &generator)
                let chosen = [[first], [first, first + 1], [first, 4]].randomElement(
                    using: &generator)!
                let spans = Set(chosen).sorted().map { KeySpan(lower: [$0], upper: [$0 + 1]) }
                now = now.filter { entry in !spans.contains { $0.contains(entry.key) } }
                let keys = Set(
                    (0..<Int.random(in: 0...40, using: &generator)).map { _ in
                        key(spans.randomElement(using: &generator)!.lower[0])
                    })
                var entries: [Entry] = []
                for key in keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
                    now[key] = Bytes(repeating: UInt8(step), count: 3_000)
                    entries.append(Entry(key: key, value: now[key]!))
                }
                try install(entries, in: subject.engine, spans)
                states = [now]
            case 16, 17:
                try subject.engine.flush()
                states = [now]
            case 18:
                try subject.restart()
                states = [now]
            default:
                try subject.crash(seed: generator.next())
                let entries = try subject.engine.makeReadView().entries()
                let found = Dictionary(uniqueKeysWithValues: entries.map { ($0.key, $0.value) })
                try #require(states.contains(found), "seed \(seed), step \(step)")
                states = [found]
            }
            let expected = states[states.count - 1]
                .sorted { $0.key.lexicographicallyPrecedes($1.key) }
                .map { Entry(key: $0.key, value: $0.value) }
            let found = try subject.engine.makeReadView().entries()
            try #require(found == expected, "seed \(seed), step \(step)")
        }
    }
}
