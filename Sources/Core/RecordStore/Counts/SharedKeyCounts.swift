import Primitives
import Synchronization

/// `KeyCounts` of a shard, between the apply thread and those that count. The lock is held for a look or a
/// change in memory: never during a walk, and never for as long as a batch may take.
///
/// Whoever counts knows its view's entry, and the *epoch* that it asked for before it made the view. An
/// epoch ends when the shard's rows change otherwise than by entries that were noted. So counts of one
/// state are never told to a view of another, nor learned from it.
final class SharedKeyCounts: Sendable {
    /// Changes that are noted at a time.
    private static let changesPerLock = 256

    private let rows: RawRange
    let limits: KeyCountLimits
    /// nil: what the engine holds is changing.
    private let counts: Mutex<KeyCounts?>
    /// Changed with the lock held.
    private let epochs = Atomic<UInt64>(0)

    /// - Parameter known: of the shard as it stands.
    init(_ known: KeyCounts) {
        rows = known.rows
        limits = known.limits
        counts = Mutex(known)
    }

    /// To be asked for before the view is made that it will stand for. Every read does, so that none waits
    /// for the lock but those that count.
    var epoch: UInt64 { epochs.load(ordering: .acquiring) }

    private func beginEpoch() { epochs.wrappingAdd(1, ordering: .acquiringAndReleasing) }

    // MARK: The apply thread, and whoever replaces the state

    /// Before the batch with these changes is committed: no view may show what is not noted.
    func note(_ changes: [KeyChange]) {
        var rest = changes[...]
        while !rest.isEmpty {
            let next = rest.prefix(Self.changesPerLock)
            counts.withLock { counts -> Void in counts?.note(next) }
            rest = rest.dropFirst(next.count)
        }
    }

    /// Likewise before the commit: the ranges to which the batch writes are no longer empty.
    func noteRows(of batch: PendingWrites, through index: LogIndex) {
        let known: [EmptyRanges.Entry] = counts.withLock { counts in
            counts?.empty.willCommit(through: index)
            return counts?.empty.entries ?? []
        }
        for entry in known where entry.isFilled(by: batch) {
            counts.withLock { counts -> Void in counts?.empty.fill(entry.name) }
        }
    }

    /// After that: what the same batch is to keep on disk for the next start. Empty: nothing, nor what was kept
    /// there. nil: that will do.
    ///
    /// - Parameters: as for `KeyCounts.isToBeKept`.
    func partsToKeep(after bytes: Int, at time: HybridTimestamp) -> [KeyCounts.Part]? {
        counts.withLock { counts in
            // The batch empties the shard, or the one before has failed.
            guard counts != nil else { return [] }
            guard counts?.isToBeKept(after: bytes, at: time) == true else { return nil }
            return counts?.partsToKeep
        }
    }

    /// Before rows change otherwise, and when nobody knows whether they have.
    func close() {
        counts.withLock { counts in
            counts = nil
            beginEpoch()
        }
    }

    /// After that. Changes nothing where nothing was closed.
    ///
    /// - Parameter index: the entry that the shard stands at, for all views that are made from now on.
    func open(after index: LogIndex) {
        counts.withLock { counts in
            guard counts == nil else { return }
            counts = KeyCounts(of: rows, after: index, limits)
            beginEpoch()
        }
    }

    /// What was learned so far may be wrong: rows may have been damaged since.
    func forget() {
        counts.withLock { counts in
            counts?.forget()
            beginEpoch()
        }
    }

    // MARK: Threads that count

    /// nil: what is known is of another state.
    func survey(_ asked: RawRange, _ epoch: UInt64) -> KeyCounts.Survey? {
        counts.withLock { counts in self.epoch == epoch ? counts?.survey(asked) : nil }
    }

    /// As `EmptyRanges.isEmpty`.
    func isEmpty(_ name: EmptyRanges.Name, at index: LogIndex, _ epoch: UInt64) -> Bool? {
        counts.withLock { counts -> Bool? in
            guard self.epoch == epoch, counts != nil else { return false }
            return counts?.empty.isEmpty(name, at: index)
        }
    }

    func learn(
        _ name: EmptyRanges.Name, _ rows: [RawRange], isEmpty: Bool, at index: LogIndex,
        _ epoch: UInt64
    ) {
        counts.withLock { counts -> Void in
            if self.epoch == epoch { counts?.empty.learn(name, rows, isEmpty: isEmpty, at: index) }
        }
    }

    /// Takes what a walk has found.
    ///
    /// - Parameters:
    ///   - learned: parts that follow each other, as a view at the entry sees them.
    ///   - end: where the last of them ends.
    /// - Returns: false when nothing more can be learned from that view.
    func learn(
        _ learned: [KeyCounts.Part], upTo end: Bytes, at index: LogIndex, _ epoch: UInt64
    ) -> Bool {
        let recent = counts.withLock { counts in self.epoch == epoch ? counts?.recent : nil }
        guard let recent, let first = recent.first(after: index) else { return false }
        // Most of what has changed since, while nobody waits; under the lock only what comes meanwhile.
        var present = learned
        present.add(recent, from: first, upTo: end)
        return counts.withLock { counts in
            guard self.epoch == epoch else { return false }
            return counts?.learn(present, upTo: end, from: recent.end) ?? false
        }
    }

    /// As it is now.
    var known: KeyCounts? { counts.withLock(\.self) }
}
