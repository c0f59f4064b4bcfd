import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecordStore
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryRepository

@Suite struct TimelineTests {
    private var random = SeededGenerator(seed: 1)
    private let note = Bytes(
        #"{"medication":"amoxicillin 500 mg","id":"0b9f3c1e-7a52-4d0c-9c3b-5e8f1a2d4b6c"}"#.utf8)

    private mutating func noise(_ count: Int) -> Bytes {
        (0..<count).map { _ in UInt8.random(in: 0...255, using: &random) }
    }

    private func timeline(_ archive: Archive) async throws -> Timeline {
        try await archive.segment()
        return try await archive.timeline()
    }

    private func delete(_ key: String) -> RecordModel.Operation {
        .deleteRange(DeleteRangeRequest(range: .key(Bytes(key.utf8))))
    }

    @Test mutating func ciphertextIsOpaqueInEveryEncodingAndTextIsNot() {
        for size in [48, 300, 9_000] {
            let bytes = noise(size)
            for value in [
                bytes, Bytes(Data(bytes).base64EncodedString().utf8), Bytes(Hex.encode(bytes).utf8),
            ] {
                #expect(Opacity.isOpaque(value[...]), "\(size) bytes")
            }
        }
        let texts = [
            "Ó Súilleabháin, Zoë", "患者は青霉素に対して重度のアレルギーがあります", String(repeating: "x", count: 500),
            "ok",
        ]
        for value in texts.map({ Bytes($0.utf8) }) + [note, Bytes(repeating: 0xFF, count: 99)] {
            #expect(!Opacity.isOpaque(value[...]))
        }
    }

    @Test mutating func ordinaryWorkRaisesNoAlarm() async throws {
        let archive = try Archive()
        try await archive.point()
        try archive.shard.run(.lease(.grant(LeaseID(1), seconds: 60)))
        for round in 0..<12 {
            var operations =
                (0..<20).map { put("queue/\(round)-\($0)", note) }
                + (0..<20).map { delete("queue/\(round - 1)-\($0)") }
            // Values that were always encrypted, a bulk update, and locks.
            operations +=
                (0..<8).map { put("vault/\($0)", noise(100)) }
                + (0..<30).map { put("script/\($0)", note + [UInt8(48 + round)]) }
            try archive.shard.change(
                operations + (0..<3).map { put("lock/\(round)-\($0)", [1], lease: 1) })
        }
        try archive.shard.run(.lease(.revoke(LeaseID(1))))
        let timeline = try await timeline(archive)
        #expect(timeline.outliers.isEmpty && timeline.lastClean == archive.shard.now)
        let compression = ["script", "vault"].map { name in
            timeline.series.first { $0.group == name }?.cells[3]?.compression ?? 0
        }
        #expect(compression[0] < 0.2 && compression[1] > 0.95)
    }

    @Test(arguments: [false, true])
    func pruningDoesNotMoveTheLastCleanMoment(isAttacked: Bool) async throws {
        let archive = try Archive()
        let shard = archive.shard
        try shard.change(
            (0..<12).flatMap { [put("queue/\($0)", note), put("script/\($0)", note)] })
        archive.position = shard.store.revision
        var points: [UTCTime] = []
        for round in 0..<4 {
            try shard.run(.compact(through: shard.store.revision))
            archive.keepSeconds = 1 << 32
            try await archive.point()
            points.append(shard.now)
            archive.keepSeconds = 1
            if isAttacked, round == 2 { try shard.change((0..<12).map { delete("script/\($0)") }) }
            for number in 12 * round..<12 * round + 12 {
                try shard.change([delete("queue/\(number)"), put("queue/\(number + 12)", note)])
            }
            try await archive.segment()
        }
        _ = try await Pruner(
            try await archive.chain(), identities: [], now: .now, isDryRun: false, workspace: quiet)
        let timeline = try await archive.timeline(from: points[0].adding(microseconds: 1))
        #expect(timeline.gaps.map(\.pruned) == [true, true, true])
        #expect(timeline.outliers.map(\.group) == (isAttacked ? ["script"] : []))
        #expect(timeline.lastClean == (isAttacked ? points[2] : shard.now))
    }

    @Test mutating func theOnsetIsTheFirstDamagingWriteEvenIfTheAttackStartsSlowly() async throws {
        let archive = try Archive()
        try await archive.point()
        try archive.shard.change((0..<40).map { put("script/\($0)", note) })
        let clean = archive.shard.now
        try archive.shard.change([put("script/0", noise(90))])
        try archive.shard.change((1..<20).map { put("script/\($0)", noise(90)) })
        let timeline = try await timeline(archive)
        #expect(timeline.outliers.map(\.kind) == [.ciphertext])
        #expect(timeline.lastClean == clean.adding(microseconds: 999_999))
    }

    @Test mutating func deletionsAreFoundWhenSpreadThinOrDisguisedAsRenames() async throws {
        for isRename in [false, true] {
            let archive = try Archive()
            try await archive.point()
            let keys = (0..<40).map { isRename ? "script/\($0)" : "group\($0)/a" }
            try archive.shard.change(keys.map { put($0, note) })
            try archive.shard.change(
                keys.map(delete) + (isRename ? keys.map { put("\($0).locked", noise(90)) } : []))
            #expect(
                try await timeline(archive).outliers.map(\.kind) == [.massDeletion],
                "renamed: \(isRename)")
        }
    }
}
