import Primitives
import RecordModel
import Testing
import Transfers

@Suite struct ShardPlannerTests {
    private static let prefix = "a split by size cannot begin: "

    /// Shard 1 alone, or after a split at key 4, shards 2 and 3.
    private func makeMap(splitBytes: UInt64 = 2, isSplit: Bool = false) throws -> ShardMap {
        let map = ShardMap(
            keyspace: try #require(KeyspaceID(name: "orders")), incarnation: 1, replicas: 3,
            partition: .bytes(1), splitBytes: splitBytes)
        return isSplit ? try map.splitting(at: [4]).completed([:]).settled : map
    }

    private func page(bytes: UInt64 = 0, key: Bytes? = nil, isFenced: Bool = false) -> TransferPage
    {
        var page = TransferPage()
        (page.count, page.nextKey) = (bytes, key)
        if isFenced { page.state.phase = .fenced }
        return page
    }

    // MARK: Crashes

    /// Runs the model without a crash, and with a crash before each call, followed by a second before each of the next 12.
    private func runWithCrashes(_ map: ShardMap, check: (ShardClusterModel) -> Bool) throws {
        let keys: [Bytes] = (1...6).map { [$0] }
        func run(_ crashPoints: Set<Int>) throws -> ShardClusterModel {
            let model = ShardClusterModel(map, keys: keys, crashPoints: crashPoints)
            let hasSettled = try model.settle()
            let end = model.current
            let areServing = end.shards.allSatisfy { model.states[$0.number]?.phase != .fenced }
            let isExpected = check(model)
            let comment: Comment = "crashes before calls \(crashPoints.sorted()): \(end)"
            #expect(hasSettled && end.targets.isEmpty && end.retired.isEmpty, comment)
            #expect(areServing, comment)
            #expect(model.unfencedCommits == 0, comment)
            #expect(isExpected, comment)
            return model
        }
        for first in 1...(try run([]).calls) {
            let crashes = try run([first]).crashes
            #expect(crashes == 1)
            for second in first + 1...first + 12 { _ = try run([first, second]) }
        }
    }

    @Test func splitsBySizeCompleteDespiteCrashes() throws {
        try runWithCrashes(try makeMap()) { model in
            model.current.shards.map { model.keys(of: $0.number).count } == [1, 2, 1, 2]
                && model.current.failure.isEmpty
        }
    }

    @Test func aMergeCommitsOrIsAbortedWithAReason() throws {
        var shardCounts: Set<Int> = []
        try runWithCrashes(try makeMap(splitBytes: 0, isSplit: true).merging(2)) { model in
            shardCounts.insert(model.current.shards.count)
            return model.current.shards.count == 1
                ? model.current.failure.isEmpty : model.current.failure.hasSuffix("were paused")
        }
        #expect(shardCounts == [1, 2])
    }

    // MARK: Schedule

    @Test func retirementPrecedesATransferAndATransferPrecedesInspection() throws {
        var map = try makeMap().splitting(at: [4]).completed([:]).merging(2)
        let planner = ShardPlanner(map)
        #expect(planner.nextStep(for: map, at: .zero) == .retire([1]))
        map.retired = []
        #expect(planner.nextStep(for: map, at: .zero) == .transfer)
        #expect(planner.nextStep(for: map.settled, at: .zero) == .inspect(maySplit: true))
    }

    @Test func inspectionsAreTwoSecondsApartAndARefusalDelaysSplits() throws {
        let map = try makeMap()
        var planner = ShardPlanner(map)
        planner.inspectionEnded(isRefused: false, at: .zero)
        #expect(planner.nextStep(for: map, at: .seconds(1)) == nil)
        #expect(planner.nextStep(for: map, at: .seconds(2)) == .inspect(maySplit: true))
        planner.inspectionEnded(isRefused: true, at: .seconds(2))
        #expect(planner.nextStep(for: map, at: .seconds(16)) == .inspect(maySplit: false))
        #expect(planner.nextStep(for: map, at: .seconds(17)) == .inspect(maySplit: true))
    }

    @Test func theBackOffDoublesUpToAnHourAndACommitResetsIt() throws {
        let map = try makeMap().aborted(because: "an earlier leader aborted")
        var (planner, now) = (ShardPlanner(map), Duration.zero)
        func expectSplit(after seconds: Int) {
            now += .seconds(seconds)
            #expect(planner.nextStep(for: map, at: now - .seconds(1)) == .inspect(maySplit: false))
            #expect(planner.nextStep(for: map, at: now) == .inspect(maySplit: true))
        }
        expectSplit(after: 60)
        for seconds in [60, 120, 240, 480, 960, 1_920, 3_600, 3_600] {
            planner.transferEnded(isCommitted: false, at: now)
            expectSplit(after: seconds)
        }
        planner.transferEnded(isCommitted: true, at: now)
        planner.transferEnded(isCommitted: false, at: now)
        expectSplit(after: 60)
    }

    // MARK: Inspection

    @Test func fencedShardsAreReleasedEvenWhileSplitsBackOff() throws {
        let inspection = ShardInspection(
            try makeMap(isSplit: true), sizes: [2: page(bytes: 3), 3: page(isFenced: true)])
        #expect(inspection.steps(maySplit: true) == [.release(3), .split])
        #expect(inspection.steps(maySplit: false) == [.release(3)])
    }

    @Test func shardsAreTriedLargestFirstAndTheLastReasonIsRecordedOnce() throws {
        let map = try makeMap(isSplit: true)
        let sizes: [UInt32: TransferPage] = [2: page(bytes: 3), 3: page(bytes: 9)]
        var inspection = ShardInspection(map, sizes: sizes)
        #expect(inspection.nextSplitStep == .findKey(3))
        inspection.splitKeys[3] = page()
        #expect(inspection.nextSplitStep == .findKey(2))
        inspection.splitKeys[2] = page(key: [2])
        let split = try map.splitting(at: [2])
        #expect(inspection.nextSplitStep == .propose(2, split))
        inspection.rejections[2] = "spine: no space"
        let refused = map.aborted(because: Self.prefix + "no space")
        #expect(inspection.nextSplitStep == .refuse(refused, reason: "spine: no space"))

        var again = ShardInspection(refused, sizes: sizes)
        (again.splitKeys, again.rejections) = (inspection.splitKeys, inspection.rejections)
        #expect(again.nextSplitStep == .refuse(nil, reason: "spine: no space"))
    }

    @Test func aShardWithoutAUsableKeyIsRefused() throws {
        let map = try makeMap(isSplit: true)
        var inspection = ShardInspection(map, sizes: [3: page(bytes: 9)])
        let cases: [(Bytes?, String)] = [
            (nil, "each shard above the size is one partition"),
            ([4], "a shard begins at this key already"),
        ]
        for (key, reason) in cases {
            inspection.splitKeys[3] = page(key: key)
            let refused = map.aborted(because: Self.prefix + reason)
            #expect(inspection.nextSplitStep == .refuse(refused, reason: reason))
        }
    }

    @Test func aRefusalIsClearedOnlyWhenEveryShardIsKnownToBeSmall() throws {
        let map = try makeMap(isSplit: true)
        func steps(_ failure: String, _ sizes: [UInt32: TransferPage]) -> [ShardInspection.Step] {
            ShardInspection(map.aborted(because: failure), sizes: sizes).steps(maySplit: false)
        }
        #expect(steps(Self.prefix, [2: page(bytes: 2), 3: page()]) == [.clearRefusal(map)])
        #expect(steps(Self.prefix, [2: page(bytes: 3), 3: page()]).isEmpty)
        #expect(steps(Self.prefix, [2: page()]).isEmpty)
        #expect(steps("it was aborted", [2: page(), 3: page()]).isEmpty)
    }

    @Test func aSplitWaitsForOtherChangesAndForTheBackups() throws {
        let map = try makeMap()
        let splitting = try map.splitting(at: [4])
        #expect(ShardInspection.isQuiet([map], isBackupChainBroken: false))
        #expect(!ShardInspection.isQuiet([map], isBackupChainBroken: true))
        #expect(!ShardInspection.isQuiet([map, splitting], isBackupChainBroken: false))
        #expect(!ShardInspection.isQuiet([splitting.completed([:])], isBackupChainBroken: false))
    }
}
