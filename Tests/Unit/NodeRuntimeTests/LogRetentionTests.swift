import Primitives
import Testing

@testable import NodeRuntime

@Suite struct LogRetentionTests {
    private let group = GroupID(1)
    private var retention = LogRetention()

    private mutating func request(_ index: UInt64, from member: UInt64 = 1, at now: UInt64 = 0) {
        retention.received(
            .init(member: NodeID(member), group: group, index: LogIndex(index)), at: now)
    }

    private mutating func expect(
        limit: UInt64?, refused: [UInt64] = [], at now: UInt64 = 0, first: UInt64 = 1,
        excess: UInt64 = 0, sourceLocation: SourceLocation = #_sourceLocation
    ) {
        let excess = [group: LogIndex(excess)]
        let found = retention.review(
            at: now, firstIndex: { _ in LogIndex(first) }, excess: { excess })
        #expect(found.limits[group]?.rawValue == limit, sourceLocation: sourceLocation)
        #expect(found.refused.map(\.index.rawValue) == refused, sourceLocation: sourceLocation)
    }

    @Test mutating func theOldestRequestCountsUntilItIsReplacedOrExpires() {
        request(10)
        request(20, from: 2)
        expect(limit: 10)
        request(30, at: 1)
        expect(limit: 20, at: LogRetention.lifetime - 1)
        expect(limit: 30, at: LogRetention.lifetime)
        expect(limit: nil, at: LogRetention.lifetime + 1)
    }

    @Test mutating func aLogWithAGapIsNotKept() {
        request(10)
        request(.max, from: 2)
        expect(limit: 10, first: 11)
        expect(limit: .max, first: 12)
    }

    @Test mutating func aRequestBeyondTheLimitIsRefusedOnce() {
        request(10)
        request(20, from: 2)
        expect(limit: 10, excess: 10)
        expect(limit: 20, refused: [10], excess: 11)
        request(10)
        expect(limit: 20, excess: 11)
        request(15)
        expect(limit: 15, excess: 11)
    }

    @Test(arguments: [(900, 1_000, 500), (900, 20, 100), (-300, 1_000, 0), (900, -5, 0)])
    func theLimitLeavesSpaceAndDescriptors(free: Int, files: Int, limit: Int) {
        let found = LogRetention.bytesMax(
            logBytes: 100, freeBytes: free, spareFiles: files, segmentBytes: 10)
        #expect(found == limit)
    }
}
