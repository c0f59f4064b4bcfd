import Transfers

@testable import Simulation

/// Copies and trims an audit log as `AuditArchiver` does. Each block has 10 bytes.
///
/// Fault model: the archiver crashes before any write, or reads an old state, as a deposed leader does. An operator
/// moves the backups to another repository.
final class AuditArchiveModel {
    private static let kept: UInt64 = 80

    private struct State {
        var head: UInt64 = 0
        var floor: UInt64 = 0
        var repository = "a"
        var noted: (repository: String, sequence: UInt64)?
    }

    private var chance: Chance
    private var state = State()
    private var history: [State] = []
    private var repositories: [String: Set<UInt64>] = [:]
    private var isFaulty = true
    private var reached: Set<String> = []

    init(seed: UInt64) { chance = Chance(seed: seed, stream: 0xA0D1) }

    private func sometimes(_ odds: Int) -> Bool { isFaulty && chance.below(odds) == 0 }

    func run() throws -> Set<String> {
        for _ in 0..<30 {
            state.head += chance.within(0...6)
            if sometimes(8) {
                state.repository = chance.pick(["a", "b"])
                reached.insert("moved")
            }
            history.append(state)
            try round(seeing: sometimes(3) ? chance.pick(history) : state)
        }
        isFaulty = false
        try round(seeing: state)
        try ControllerViolation.unless(
            (state.head - state.floor) * 10 <= Self.kept
                && has(state.floor..<state.head, in: state.repository),
            "the log is not copied and trimmed")
        return reached
    }

    /// - Parameter blocks: numbered from 0.
    private func has(_ blocks: Range<UInt64>, in repository: String) -> Bool {
        repositories[repository, default: []].isSuperset(of: blocks)
    }

    private func round(seeing seen: State) throws {
        var copied = AuditRetention.copied(
            to: seen.repository, noted: seen.noted, floor: seen.floor, head: seen.head)
        // The next copy may not be due yet.
        if copied < seen.head, !sometimes(2) {
            if sometimes(6) { return }
            repositories[seen.repository, default: []].formUnion(
                min(max(copied, state.floor), seen.head)..<seen.head)
            if sometimes(6) { return }
            (state.noted, copied) = ((seen.repository, seen.head), seen.head)
        }
        guard (state.head - state.floor) * 10 > Self.kept, !sometimes(6) else { return }
        let oldest = (state.floor + 1...state.head).map { (sequence: $0, end: $0 * 10) }
        guard
            let index = AuditRetention.lastToTrim(
                of: oldest, copied: copied, end: state.head * 10, kept: Self.kept)
        else { return }
        try ControllerViolation.unless(
            has(state.floor..<oldest[index].sequence, in: seen.repository),
            "a block is trimmed before it is copied")
        state.floor = oldest[index].sequence
        reached.insert("trimmed")
    }
}
