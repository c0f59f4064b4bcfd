import Primitives
import ReplicatedLog
import Testing

@testable import NodeRuntime

@Suite struct EncryptedLogTests {
    private let group = GroupID(1)
    private let segment = SegmentNumber(1)
    private let command = Bytes(repeating: 0x5A, count: 2000)

    private func open(
        _ device: MemoryLogDevice, _ keys: DataKeys?, salvages: Bool = false
    ) throws -> (log: ReplicatedLog, groups: [GroupID: RecoveredGroup], report: RecoveryReport) {
        try ReplicatedLog.open(
            device: device, identity: LogIdentity(cluster: ClusterID(1), node: NodeID(2)),
            settings: LogSettings(segmentBytes: 64 << 10, salvagesDamage: salvages),
            cipher: keys.map(LogCipher.init))
    }

    private func entry(_ index: UInt64) -> LogEntry {
        LogEntry(
            term: Term(1), index: LogIndex(index), timestamp: .zero, payload: .command(command))
    }

    private func append(_ index: UInt64, to log: ReplicatedLog) throws {
        try log.append([GroupAppend(group: group, entries: [entry(index)][...])])
    }

    private func read(_ log: ReplicatedLog, through last: UInt64) throws -> [LogEntry] {
        try log.entries(of: group, from: LogIndex(1), through: LogIndex(last), maxBytes: .max)
    }

    /// The 24-byte pieces of a segment that look like ciphertext, at every offset.
    private func ciphertext(in bytes: Bytes) -> Set<ArraySlice<UInt8>> {
        Set((0..<16_384).map { bytes[$0..<$0 + 24] }.filter { !$0.contains(0) })
    }

    @Test func anEntryWrittenAgainAfterATornWriteHasAnotherKeystream() throws {
        try withTemporaryDirectory { path in
            let keys = try makeDataKeys(in: path)
            var torn = 0
            for seed in UInt64(1)...8 {
                let device = MemoryLogDevice()
                try append(1, to: try open(device, keys).log)
                let before = ciphertext(in: device.contents(of: segment))
                device.crash(seed: seed)
                let (log, groups, report) = try open(device, keys)
                guard groups[group] == nil else { continue }
                if report.tornTail != nil { torn += 1 }
                try append(1, to: log)
                #expect(try read(log, through: 1) == [entry(1)])
                #expect(before.count > 1000)
                #expect(before.isDisjoint(with: ciphertext(in: device.contents(of: segment))))
            }
            #expect(torn > 0)
        }
    }

    @Test func equalCommandsHaveDifferentCiphertexts() throws {
        try withTemporaryDirectory { path in
            let device = MemoryLogDevice()
            let log = try open(device, try makeDataKeys(in: path)).log
            try append(1, to: log)
            let first = device.contents(of: segment)
            try append(2, to: log)
            let second = Bytes(zip(first, device.contents(of: segment)).map { $0 ^ $1 })
            #expect(ciphertext(in: second).count > 1000)
            #expect(ciphertext(in: first).isDisjoint(with: ciphertext(in: second)))
        }
    }

    @Test func rotIsNotTakenForATornTailAndIsRepaired() throws {
        try withTemporaryDirectory { path in
            let (device, keys) = (MemoryLogDevice(), try makeDataKeys(in: path))
            let written = try open(device, keys).log
            try append(1, to: written)
            try written.sync()
            device.flipBit(segment, byte: 2000, bit: 3)
            #expect(throws: LogError.self) { try open(device, keys) }
            let (log, groups, _) = try open(device, keys, salvages: true)
            #expect(groups[group]?.damaged == [LogIndex(1)...LogIndex(1)])
            try log.append([GroupAppend(group: group, repaired: [entry(1)])])
            #expect(try read(log, through: 1) == [entry(1)])
            #expect(device.contents(of: segment.next).firstRange(of: command.prefix(16)) == nil)
        }
    }

    @Test func aLogMixesClearTextAndKeysButNeedsItsOwnKeyring() throws {
        try withTemporaryDirectory { path in
            let (device, keys) = (MemoryLogDevice(), try makeDataKeys(in: path))
            try append(1, to: try open(device, nil).log)
            let log = try open(device, keys).log
            try append(2, to: log)
            #expect(try keys.rotate(to: try encryption(key: 2).key))
            #expect(try log.beginSegment() == segment.next)
            try append(3, to: log)
            #expect(log.lastEntries(below: segment.next) == [group: LogIndex(2)])
            #expect(try read(try open(device, keys).log, through: 3) == [1, 2, 3].map(entry))

            #expect(throws: LogError.self) { try open(device, nil) }
            try withTemporaryDirectory { other in
                let foreign = try makeDataKeys(in: other)
                #expect(throws: LogError.self) { try open(device, foreign) }
            }
        }
    }
}
