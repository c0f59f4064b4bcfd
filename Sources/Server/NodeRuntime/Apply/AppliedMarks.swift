import Foundation
import Logging
import Primitives
import ReplicatedLog
import Synchronization

/// `DATA-DIR/applied`: the last entry that each replica has begun to apply (docs/formats/data-directory.md).
///
/// The log stores a commit index only with later entries, and RocksDB has no WAL. Without this file, a member that was
/// killed would serve an older state, settings and users included, until a leader told it the commit index. The file
/// is not synced, because any earlier mark is still true.
final class AppliedMarks: Sendable {
    /// A divisor of a sector.
    private static let slotBytes: Int = 64

    private struct Slot {
        var offset: Int
        var replica: ReplicaID
        var index: LogIndex = .zero
        var term: Term = .zero
    }

    private let path: String
    private let file: Int32
    private let logger: Logger
    private let slots: Mutex<(byGroup: [GroupID: Slot], end: Int)>
    private let hasWarned = Atomic<Bool>(false)

    init(directory: String, logger: Logger) throws(ConfigurationError) {
        (path, self.logger) = ("\(directory)/applied", logger)
        file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        let bytes: Bytes
        do {
            bytes =
                file < 0 && errno == ENOSPC ? [] : Bytes(try Data(contentsOf: URL(filePath: path)))
        } catch {
            throw ConfigurationError("--data-dir: cannot read \(path): \(error)")
        }
        var found: [GroupID: Slot] = [:]
        let end: Int = bytes.count - bytes.count % Self.slotBytes
        for offset in stride(from: 0, to: end, by: Self.slotBytes) {
            var reader = ByteReader(bytes[offset..<offset + Self.slotBytes])
            let words: [UInt64] = (0..<4).compactMap { _ in try? reader.read(UInt64.self, "mark") }
            let group = GroupID(UInt32(truncatingIfNeeded: words[0]))
            let slot = Slot(
                offset: offset, replica: ReplicaID(words[1]), index: LogIndex(words[2]),
                term: Term(words[3]))
            // A power loss may have left anything.
            let isIntact: Bool = withUnsafeBytes(of: Self.encode(slot, of: group)) {
                bytes[offset...].starts(with: $0)
            }
            if isIntact { found[group] = slot }
        }
        slots = Mutex((found, end))
    }

    deinit { if file >= 0 { close(file) } }

    /// Gives a replica that is being opened its slot, and raises its commit index to its mark.
    func restore(_ known: inout RecoveredGroup, as replica: ReplicaID) {
        let (slot, isNew): (Slot, Bool) = slots.withLock { [group = known.group] slots in
            // A keyspace that is created again has its old group, with another log.
            if let slot = slots.byGroup[group], slot.replica == replica { return (slot, false) }
            let slot = Slot(offset: slots.byGroup[group]?.offset ?? slots.end, replica: replica)
            slots.byGroup[group] = slot
            slots.end = max(slots.end, slot.offset + Self.slotBytes)
            return (slot, true)
        }
        if isNew { return write(slot, of: known.group) }
        guard slot.index <= known.lastIndex,
            known.termRuns.last(where: { $0.firstIndex <= slot.index })?.term == slot.term
        else { return }
        known.hardState.commitIndex = max(known.hardState.commitIndex, slot.index)
    }

    /// Call it before a reader can see the entry's effects. Only the group's apply thread may.
    func willApply(_ entry: LogEntry, in group: GroupID) {
        let raised: Slot? = slots.withLock { slots in
            // A replay begins below the mark.
            guard var slot = slots.byGroup[group], slot.index < entry.index else { return nil }
            (slot.index, slot.term) = (entry.index, entry.term)
            slots.byGroup[group] = slot
            return slot
        }
        if let raised { write(raised, of: group) }
    }

    private func write(_ slot: Slot, of group: GroupID) {
        let written: Int = withUnsafeBytes(of: Self.encode(slot, of: group)) {
            pwrite(file, $0.baseAddress, $0.count, off_t(slot.offset))
        }
        guard written != Self.slotBytes,
            case let reason = String(cString: strerror(errno)),
            !hasWarned.exchange(true, ordering: .relaxed)
        else { return }
        logger.warning(
            "failed to record the applied index; after a crash, serializable reads may miss the last writes until a leader is elected",
            metadata: ["path": "\(path)", "error": "\(reason)"])
    }

    /// The words are little-endian, so their memory is the slot's bytes.
    private static func encode(_ slot: Slot, of group: GroupID) -> SIMD8<UInt64> {
        var words = SIMD8<UInt64>.zero
        words[0] = UInt64(group.rawValue).littleEndian
        words[1] = slot.replica.rawValue.littleEndian
        words[2] = slot.index.rawValue.littleEndian
        words[3] = slot.term.rawValue.littleEndian
        let checksum: UInt32 = withUnsafeBytes(of: words) {
            CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[..<(slotBytes - 4)]))
        }
        words[7] = (UInt64(checksum) << 32).littleEndian
        return words
    }
}
