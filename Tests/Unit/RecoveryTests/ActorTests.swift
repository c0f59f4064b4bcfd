import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryUndo
@testable import RecoveryRepository

/// Timeline, diff and revert of an archive in which `mallory` does damage while `ann` works.
@Suite struct ArchivedActorTests {
    private let archive: Archive
    private let clean: UTCTime

    init() async throws {
        let archive = try Archive()
        let shard = archive.shard
        func delete(_ key: String) -> RecordModel.Operation {
            .deleteRange(DeleteRangeRequest(range: .prefix(Bytes(key.utf8))))
        }
        try await archive.point()
        let keys = ["hit", "fixed", "twice", "own", "erased"].map { "k/\($0)" }
        try shard.change((keys + (10..<30).map { "mass/\($0)" }).map { put($0, [0]) })
        try await archive.segment()
        self.archive = archive
        clean = shard.now
        try shard.change(
            ["k/hit", "k/fixed", "k/twice", "k/new"].map { put($0, [1]) }, by: "mallory")
        try shard.change(["k/fixed", "k/twice", "k/own"].map { put($0, [2]) }, by: "ann")
        try shard.change([put("k/hit", [3]), put("k/twice", [3]), delete("mass/")], by: "mallory")
        try shard.run(.expunge(key: Bytes("k/erased".utf8)), by: "mallory")
        try await archive.segment()
    }

    private func scope(_ actors: [String]) -> RecordScope {
        var scope = RecordScope(keyspace: nil, prefix: Bytes("k/".utf8))
        scope.actors = ActorFilter(actors)
        return scope
    }

    private func name(_ key: Bytes) -> String { String(decoding: key.dropFirst(2), as: UTF8.self) }

    @Test func theTimelineNamesAndFiltersActors() async throws {
        func timeline(_ actors: [String]) async throws -> Timeline {
            try await archive.timeline(
                from: clean.adding(seconds: 1), seconds: 86_400, actors: actors)
        }
        func shares(_ timeline: Timeline) -> [String] {
            (timeline.series.first?.cells[0]?.actors.shares ?? []).map {
                "\($0.name) \($0.writes) \($0.deletes)"
            }
        }
        let all = try await timeline([])
        #expect(shares(all) == ["mallory 6 21", "ann 3 0"])
        #expect(all.outliers.map(\.actors) == [["mallory"]])
        let filtered = try await timeline(["ann", "nobody"])
        #expect(shares(filtered) == ["ann 3 0"] && filtered.outliers.isEmpty)
    }

    @Test func aDiffNamesAndFiltersActors() async throws {
        func diff(_ actors: [String]) async throws -> [String] {
            var found: [String] = []
            _ = try await StateDiff(
                try await archive.source(.time(clean)), try await archive.source(.latest),
                selection: scope(actors), workspace: quiet
            ) {
                let key = name(($0.before ?? $0.after)?.key ?? [])
                found.append(([key, $0.change.rawValue] + $0.actors).joined(separator: " "))
            }
            return found
        }
        let byAnn = ["fixed changed ann mallory", "own changed ann", "twice changed mallory ann"]
        let others = ["erased removed mallory", "hit changed mallory", "new added mallory"]
        #expect(try await diff([]) == (byAnn + others).sorted())
        #expect(try await diff(["ann"]) == byAnn)
        #expect(try await diff([""]).isEmpty)
    }

    @Test func theEndOfALeaseBelongsToTheActorWhoAttachedIt() async throws {
        let shard = archive.shard
        let keys = ["k/rewritten", "k/vanished"]
        try shard.change(keys.map { put($0, [0]) })
        try shard.run(.lease(.grant(LeaseID(1), seconds: 3)))
        try shard.change((keys + ["k/lock"]).map { put($0, [1], lease: 1) }, by: "mallory")
        let attack = shard.now
        try shard.run(.lease(.revoke(LeaseID(1))))
        try shard.change([put("k/rewritten", [2])], by: "ann")
        try await archive.segment()
        for (actors, end) in [(["mallory"], shard.now), (["mallory"], attack), ([], attack)] {
            let scan = try RevertScan(
                try await archive.source(.latest), .default, undoing: attack...end, scope(actors))
            var found: [String] = []
            while let step = try await scan.next() {
                found.append("\(name(step.key)) \(step.action) \(step.earlier?.value ?? [])")
            }
            #expect(found == ["rewritten keepChangedLater [0]", "vanished restore [0]"])
        }
    }

    @Test func aRevertOfOneActorKeepsTheWritesOfOthers() async throws {
        func steps(_ actors: [String]) async throws -> [String] {
            let scan = try RevertScan(
                try await archive.source(.latest), .default,
                undoing: clean.adding(seconds: 1)...archive.shard.now, scope(actors))
            var found: [String] = []
            while let step = try await scan.next() {
                found.append("\(name(step.key)) \(step.action) \(step.earlier?.value ?? [])")
            }
            return found
        }
        #expect(
            try await steps(["mallory"]) == [
                "erased keepExpunged []", "fixed keepChangedLater [0]", "hit restore [0]",
                "new delete []", "twice restore [2]",
            ])
        #expect(
            try await steps([]) == [
                "erased keepExpunged []", "fixed restore [0]", "hit restore [0]", "new delete []",
                "own restore [0]", "twice restore [0]",
            ])
    }
}
