import Primitives
import RecordModel
import StorageEngine
import Synchronization

/// A state that comes from another replica, and takes the place of this one's.
extension RecordStore {
    /// What has changed for those who know the state before.
    package struct Installation: Sendable {
        /// Events from the state before up to this one are not among them: they can be read.
        package var changes: ShardChanges
        package var leaseChanges: [LeaseChange]
    }

    /// Where a group snapshot is gathered.
    package func makeIncomingSnapshot() throws(RecordStoreError) -> IncomingSnapshot {
        try IncomingSnapshot(engine: engine, layout: layout)
    }

    /// The snapshot takes the place of all rows of the shard, durably and at once: readers that were
    /// made before go on with what was there. `apply` must not be called meanwhile; it goes on behind
    /// the snapshot's index, and skips what lies before.
    ///
    /// - Parameter snapshot: complete, and not behind `appliedIndex`.
    /// - Throws: what leaves it open whether the state is the old one or the new one: the node must be
    ///   started again.
    package func install(
        _ snapshot: IncomingSnapshot
    ) throws(RecordStoreError) -> Installation {
        guard snapshot.isComplete, let index = snapshot.appliedIndex, index >= appliedIndex else {
            preconditionFailure(
                "a snapshot of \(snapshot.appliedIndex ?? .zero) over \(appliedIndex), complete: "
                    + "\(snapshot.isComplete)")
        }
        let isRepair = trust != .trusted
        // Of a state that cannot be trusted it is as good a guess as any.
        let before = isRepair ? (try? Self.leases(in: makeReaderOfAnyState())) ?? [] : try leases()
        keyCounts.close()
        beginCommit()
        try removing.withLock { _ throws(RecordStoreError) in
            try storage { () throws(StorageError) in try snapshot.replacement.install() }
        }
        let view = try storage { () throws(StorageError) in try engine.makeReadView() }
        let state = try AppliedState.load(from: view, layout)
        replaceState(with: state)
        let after = try leases()
        return Installation(
            changes: ShardChanges(from: state),
            leaseChanges: isRepair
                ? LeaseChange.anew(before, after) : LeaseChange.between(before, after))
    }

    /// The snapshot that the state as it is now was made of, when nothing has been applied since.
    package var installedSnapshot: (index: LogIndex, term: Term)? {
        get throws(RecordStoreError) {
            let view = try storage { () throws(StorageError) in try engine.makeReadView() }
            guard let mark = try InstallationMark.load(from: view, group) else { return nil }
            return mark.index == appliedIndex ? (mark.index, mark.term) : nil
        }
    }
}

extension LeaseChange {
    /// As `between`, for somebody who may not have known the old ones, or other ones.
    fileprivate static func anew(_ old: [Lease], _ new: [Lease]) -> [LeaseChange] {
        let left = Set(new.map(\.id))
        return old.filter { !left.contains($0.id) }.map { .ended($0.id) } + new.map { .begun($0) }
    }

    /// What leads from one state's leases to another's.
    ///
    /// - Parameters: in the order of their ids.
    static func between(_ old: [Lease], _ new: [Lease]) -> [LeaseChange] {
        var changes: [LeaseChange] = []
        var (o, n) = (0, 0)
        while o < old.count || n < new.count {
            if n == new.count || o < old.count && old[o].id < new[n].id {
                changes.append(.ended(old[o].id))
                o += 1
            } else if o == old.count || new[n].id < old[o].id {
                changes.append(.begun(new[n]))
                n += 1
            } else {
                if old[o].generation != new[n].generation {
                    changes.append(.begun(new[n]))
                } else if old[o] != new[n] {
                    changes.append(.checkpointed(new[n]))
                }
                o += 1
                n += 1
            }
        }
        return changes
    }
}
