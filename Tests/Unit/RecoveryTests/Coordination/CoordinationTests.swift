import Foundation
import Primitives
import RecordModel
import Testing
import Transfers

@Suite struct CoordinationTests {
    /// `SPINE_ARCHIVE_SEEDS=FIRST-LAST` chooses other seeds.
    @Test func everyMomentThatTheStatusCallsArchivedRestores() async throws {
        let environment = ProcessInfo.processInfo.environment
        let chosen = environment["SPINE_ARCHIVE_SEEDS"]?.split(separator: "-").compactMap {
            UInt64($0)
        }
        let last: UInt64 = environment["SPINE_TEST_LARGE"] == nil ? 8 : 30
        var reached: Set<String> = []
        for seed in (chosen?.first ?? 1)...(chosen?.last ?? last) {
            do { reached.formUnion(try await ArchiveModel(seed: seed).run()) } catch {
                Issue.record("seed \(seed): \(error)")
            }
        }
        let expected: Set = [
            "split", "merge", "created again", "later point", "deposed", "stalled",
            "several ancestors", "behind", "differential", "differential of a new shard",
            "catalogue", "part of the chain", "later transactions", "shared walk",
            "cut at a moment",
            "torn transaction",
        ]
        if chosen == nil { #expect(expected.subtracting(reached).sorted() == []) }
    }

    private let groups: [ArchiveGroup] = (0..<12).map { (number: UInt64) in
        let offsets: [UInt64] = [0, 2, 4]
        let holders = offsets.map { NodeID((number + $0) % 6 + 1) }
        return ArchiveGroup(
            id: ModelCluster.people.shard(UInt32(number)), created: nil, holders: holders)
    }

    @Test func theMembersShareAPoint() throws {
        var planner = PointPlanner<NodeID>(groups, retryDelay: .seconds(5))
        var running: [PointPlanner<NodeID>.Upload] = []
        while planner.parts == nil {
            running += planner.nextUploads(at: .zero, stalled: [])
            #expect(Set(running.flatMap(\.group.holders)).count == running.count)
            let upload = running.removeFirst()
            planner.delivered(upload.group.holders[0], bytes: 1, for: upload)
        }
        let shares = Dictionary(grouping: try #require(planner.parts), by: \.part).mapValues(
            \.count)
        #expect(shares.count == 6 && shares.values.max() == 2, "\(shares)")
    }

    @Test func aPointTriesEveryHolderAndThenBacksOff() throws {
        var planner = PointPlanner<NodeID>([groups[0]], retryDelay: .seconds(5))
        #expect(planner.nextUploads(at: .zero, stalled: [groups[0].id]).isEmpty)
        var tried: [NodeID] = []
        while let upload = planner.nextUploads(at: .zero, stalled: []).first {
            #expect(planner.failure == nil)
            tried += upload.group.holders
            planner.failed(upload, because: "denied", at: .zero)
        }
        #expect(tried.sorted() == groups[0].holders.sorted() && planner.failure == "denied")
        planner.failed(
            try #require(planner.nextUploads(at: .seconds(5), stalled: []).first), because: "",
            at: .seconds(5))
        #expect(planner.nextUploads(at: .seconds(14), stalled: []).isEmpty)
        #expect(planner.nextUploads(at: .seconds(15), stalled: []).count == 1)
    }

    @Test func aHungUploadGoesToAnotherReplica() throws {
        let one = [groups[0]]
        var planner = SegmentPlanner<Int>(
            positions: [ArchivePosition(of: one[0], revision: .initial, covered: epoch)], cut: epoch
        )
        var asked: [(round: Int, member: NodeID)] = []
        for round in 0..<50 {
            guard case .upload(let uploads) = planner.begin(one, covered: epoch, replaced: [:])
            else { throw ModelFailure(description: "restarted") }
            asked += uploads.map { (round, $0.group.holders[0]) }
            planner.stored(planner.entries)
        }
        #expect(asked.map(\.round) == [0, 12, 24, 48] && asked[0].member != asked[1].member)
    }

    @Test func aStalledGroupIsAwaitedOnceAndKeepsItsTime() throws {
        let two = Array(groups.prefix(2))
        var planner = SegmentPlanner<Int>(
            positions: two.map { ArchivePosition(of: $0, revision: .initial, covered: epoch) },
            cut: epoch)
        for round in 1...3 as ClosedRange<Int64> {
            guard
                case .upload(let uploads) = planner.begin(
                    two, covered: epoch.adding(seconds: round), replaced: [:])
            else { throw ModelFailure(description: "restarted") }
            #expect(uploads.count == (round == 1 ? 2 : 1))
            planner.delivered(
                .init(part: 0, revision: Revision(round + 1), nextWrite: nil), for: uploads[0])
            #expect(planner.isReady == (round > 1))
            planner.stored(planner.entries)
        }
        #expect(planner.positions.map(\.covered) == [epoch.adding(seconds: 3), epoch])
        #expect(planner.stalls.map(\.id) == [two[1].id] && planner.stalls[0].segments == 3)
    }
}
