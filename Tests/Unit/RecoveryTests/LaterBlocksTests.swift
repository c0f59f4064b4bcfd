import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryUndo

@Suite struct LaterBlocksTests {
    @Test func anExcludedBlockIsClosedOnlyAsFarAsItWasIssued() throws {
        var blocks = LaterBlocks()
        var block = try NumberBlock(name: "9990000000-9999999999", restoreMark: 0)
        var last: RecordVersion?
        func closed(isExcluded: Bool) -> [String] {
            let version = RecordVersion(
                Record(
                    key: ReplayedRecords.blockPrefix + block.name.utf8,
                    value: block.stored.serialized(), createRevision: Revision(2),
                    modRevision: Revision(2), version: 1, timestamp: .zero), subRevision: 0)
            let transaction = ArchivedTransaction(
                keyspace: .fhir, revision: Revision(2), time: UTCTime(microseconds: 1), actor: nil,
                isTrusted: true, changes: [.init(before: last, after: version)])
            last = version
            _ = blocks.note(transaction, isExcluded: isExcluded)
            return blocks.rows(for: .fhir, among: ["fhir"]).map {
                String(decoding: $0.key.dropFirst(ReplayedRecords.blockPrefix.count), as: UTF8.self)
            }
        }
        #expect(closed(isExcluded: true) == [])
        let issued: String = block.take() ?? ""
        #expect(closed(isExcluded: true) == ["9990000000-\(issued)"])
        #expect(closed(isExcluded: false) == [block.name])
        #expect(closed(isExcluded: true) == [block.name])
    }
}
