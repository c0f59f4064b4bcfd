import Primitives
import Testing

@testable import RecordStore

/// What is known of counts, by itself: against every state that the rows have been in.
@Suite struct KeyCountsTests {
    private static let table = RawRange(lower: [1], upper: [2])

    private static func row(_ number: Int) -> Bytes {
        [1, UInt8(number / 256), UInt8(number % 256)]
    }

    private static func limits(
        keysPerPart: Int, partsMax: Int = 1_000, recentBytesMax: Int = 1 << 20
    ) -> KeyCountLimits {
        var limits = KeyCountLimits()
        limits.keysPerPart = keysPerPart
        limits.partsMax = partsMax
        limits.recentBytesMax = recentBytesMax
        return limits
    }

    /// Counts beside the rows that they are of.
    private struct World {
        var counts: KeyCounts
        /// The rows that were there after each entry.
        var states: [Set<Bytes>] = [[]]

        init(_ limits: KeyCountLimits) {
            counts = KeyCounts(of: KeyCountsTests.table, after: .zero, limits)
        }

        var now: Int { states.count - 1 }

        func size(_ range: RawRange, at index: Int) -> Int {
            states[index].reduce(0) { $0 + (range.contains($1) ? 1 : 0) }
        }

        /// One entry, which turns each of these rows: there, or gone. Told in two pieces, cut anywhere.
        mutating func turn(_ rows: [Bytes], cut: Int = 0) {
            var state = states[now]
            let index = LogIndex(UInt64(states.count))
            let changes = rows.map { row in
                if state.remove(row) != nil {
                    return KeyChange(row: row, index: index, difference: -1)
                }
                state.insert(row)
                return KeyChange(row: row, index: index, difference: 1)
            }
            counts.note(changes[..<cut])
            counts.note(changes[cut...])
            states.append(state)
        }

        /// What a walk over the piece would teach, as the rows were at an entry.
        mutating func walk(_ piece: RawRange, at index: Int) {
            let rows = states[index].filter(piece.contains).sorted { $0.precedes($1) }
            var parts = [KeyCounts.Part(lower: piece.lower, count: 0)]
            for row in rows {
                if parts[parts.count - 1].count == counts.keysPerPart {
                    parts.append(KeyCounts.Part(lower: row, count: 0))
                }
                parts[parts.count - 1].count? += 1
            }
            guard let first = counts.recent.first(after: LogIndex(UInt64(index))) else { return }
            _ = counts.learn(parts, upTo: piece.upper, from: first)
        }

        /// A count of a range as it was at an entry: what is known, and a walk over the rest.
        ///
        /// - Returns: how much had to be walked; nil when too much has changed since.
        mutating func ask(_ asked: RawRange, at index: Int) throws -> Int? {
            let survey = counts.survey(asked)
            let moment = LogIndex(UInt64(index))
            guard let known = survey.count(at: moment) else {
                let floor = counts.recent.floor
                #expect(moment < floor)
                return nil
            }
            let walked = survey.unknown.reduce(0) { $0 + size($1, at: index) }
            let wanted = size(asked, at: index)
            try #require(known + walked == wanted, "\(asked) at \(index)")
            for piece in survey.unknown { walk(piece, at: index) }
            return walked
        }

        mutating func expect(_ asked: RawRange, at index: Int, walking wanted: Int?) throws {
            let walked = try ask(asked, at: index)
            #expect(walked == wanted, "\(asked) at \(index)")
        }

        func expectParts(_ wanted: [Int?]) {
            let known = counts.parts.map(\.count)
            #expect(known == wanted)
        }

        /// Invariant 2, and the others.
        func check() throws {
            counts.checkInvariants()
            var rows = states[now].sorted { $0.lexicographicallyPrecedes($1) }[...]
            let uppers = counts.parts.dropFirst().map(\.lower) + [KeyCountsTests.table.upper]
            for (part, upper) in zip(counts.parts, uppers) {
                let within = rows.prefix { $0.lexicographicallyPrecedes(upper) }.count
                rows = rows.dropFirst(within)
                if let count = part.count { try #require(count == within, "up to \(upper)") }
            }
        }
    }

    @Test(arguments: 1...8 as ClosedRange<UInt64>)
    func whatIsKnownIsWhatIsThere(seed: UInt64) throws {
        print("seed \(seed)")
        var random = SeededGenerator(seed: seed)
        let forgetsSoon = seed % 2 == 0
        var world = World(
            Self.limits(
                keysPerPart: [1, 3, 8, 20][Int(seed % 4)], partsMax: seed > 4 ? 6 : 1_000,
                recentBytesMax: forgetsSoon ? 2_000 : 4 << 20))
        var (answered, forgotten) = (0, 0)
        var isGrowing = true
        func number() -> Int { Int.random(in: 0..<400, using: &random) }
        for step in 0..<1_000 {
            if Int.random(in: 0..<80, using: &random) == 0 { isGrowing.toggle() }
            let state = world.states[world.now]
            var rows: [Bytes] = []
            for _ in 0..<Int.random(in: 0..<8, using: &random) {
                let row = Self.row(number())
                let isWanted = state.contains(row) != isGrowing
                if isWanted || Int.random(in: 0..<4, using: &random) == 0 { rows.append(row) }
            }
            if Int.random(in: 0..<100, using: &random) == 0 {
                let gone = RawRange(lower: Self.row(number()), upper: Self.row(number()))
                rows = state.filter(gone.contains).sorted { $0.precedes($1) }
            }
            world.turn(rows, cut: Int.random(in: 0...rows.count, using: &random))

            var asked = Self.table
            if Int.random(in: 0..<3, using: &random) > 0 {
                // Some bounds come again.
                let lower = number() / 20 * 20
                asked = RawRange(lower: Self.row(lower), upper: Self.row(lower + 1 + number() / 2))
            }
            let age = Int.random(in: 0..<20, using: &random)
            switch try world.ask(asked, at: max(0, world.now - age)) {
            case .some(0): answered += 1
            case .some: break
            case nil: forgotten += 1
            }
            if step % 5 == 0 { try world.check() }
        }
        #expect(answered > 10)
        #expect((forgotten > 0) == forgetsSoon)
    }

    @Test func aPartThatHasGrownIsCutByTheCountThatEndsInIt() throws {
        var world = World(Self.limits(keysPerPart: 10))
        world.turn((0..<10).map { Self.row($0 * 40) })
        try world.expect(Self.table, at: world.now, walking: 10)
        #expect(world.counts.parts.count == 1)
        // Between the rows that are there.
        world.turn((0..<400).filter { $0 % 40 != 0 }.map(Self.row))
        world.expectParts([400])

        let upper = RawRange(lower: Self.row(300), upper: Self.table.upper)
        try world.expect(upper, at: world.now, walking: 100)
        // What is left keeps its count, and nothing is walked again.
        world.expectParts([300] + Array(repeating: 10, count: 10))
        try world.expect(upper, at: world.now, walking: 0)
        try world.expect(Self.table, at: world.now, walking: 0)
        // Of a part that is not large only the end that is asked for is walked, each time.
        let within = RawRange(lower: Self.row(304), upper: Self.table.upper)
        try world.expect(within, at: world.now, walking: 6)
        try world.expect(within, at: world.now, walking: 6)
        try world.check()
    }

    @Test func neighboursThatShrinkBecomeOne() throws {
        var world = World(Self.limits(keysPerPart: 10))
        world.turn((0..<100).map(Self.row))
        try world.expect(Self.table, at: world.now, walking: 100)
        #expect(world.counts.parts.count == 10)
        for number in 0..<95 { world.turn([Self.row(number)]) }
        world.expectParts([5])
        try world.check()
    }

    @Test func thereAreNeverMorePartsThanTheLimit() throws {
        var world = World(Self.limits(keysPerPart: 10, partsMax: 8))
        world.turn((0..<400).map(Self.row))
        try world.expect(Self.table, at: world.now, walking: 400)
        #expect(world.counts.parts.count <= 8)
        #expect(world.counts.keysPerPart > 10)
        try world.expect(Self.table, at: world.now, walking: 0)
        try world.check()
    }

    @Test func whatIsKeptOnDiskIsBounded() throws {
        var limits = Self.limits(keysPerPart: 10)
        // Eleven bytes for each part.
        limits.keptBytesMax = 100
        var world = World(limits)
        world.turn((0..<400).map(Self.row))
        #expect(world.counts.partsToKeep.isEmpty)
        try world.expect(Self.table, at: world.now, walking: 400)
        #expect(world.counts.parts.count == 40)
        let kept = world.counts.partsToKeep
        #expect((2...9).contains(kept.count))
        let keys = kept.reduce(0) { $0 + ($1.count ?? 0) }
        #expect(keys == 400)
    }

    /// A walk may take longer than the newest changes are remembered.
    @Test func whatIsTooOldTeachesNothing() throws {
        var world = World(Self.limits(keysPerPart: 10, recentBytesMax: 1_000))
        world.turn((0..<100).map(Self.row))
        let before = world.now
        for number in 100..<200 { world.turn([Self.row(number)]) }
        try world.expect(Self.table, at: before, walking: nil)
        world.walk(Self.table, at: before)
        world.expectParts([nil])
        try world.expect(Self.table, at: world.now, walking: 200)
        try world.expect(Self.table, at: world.now - 3, walking: 0)
    }
}
