import Primitives
import RecordModel
import StorageEngine
import Synchronization

/// The deterministic state machine of one shard: one group, one keyspace, over an engine that other
/// shards of the node may share. The same entries give the same rows, the same answers and the same
/// digest, however they are batched (docs/formats/record-tables.md).
///
/// One thread at a time calls `apply`; readers are made and used on any thread.
package final class RecordStore: Sendable {
    package let group: GroupID
    package let keyspace: KeyspaceID
    /// The first write gets the revision after this one. Until then the keyspace is at `Revision.initial`, so that a
    /// restore or a transfer can fill it with revisions of its own.
    package let startRevision: Revision

    let engine: any StorageEngine
    let layout: KeyLayout
    private let limits: CommandLimits
    private let shared: Mutex<Shared>
    let keyCounts: SharedKeyCounts
    let preparedCache = PreparedCache()
    /// Held by a step of removal, a wipe or an ingestion, and while another state takes this one's place. The target of the last step;
    /// nil before the first one since the store was opened.
    let removing = Mutex<Revision?>(nil)

    private struct Shared: Sendable {
        var state: AppliedState
        /// Of `state` and of some states before it.
        var trail: DigestTrail
        var trust = StateTrust.trusted
        var generation: UInt64 = 0
        var isApplying = false
        /// The engine's `applied` row may differ from `state`.
        var isCommitting = false
        /// `ShardWriter.knownIndexState` at `state`.
        var indexState: DerivedIndexState??

        /// Whether the state is trusted, and both it and the engine are at this entry.
        func isSettled(at index: LogIndex, generation: UInt64) -> Bool {
            trust == .trusted && !isCommitting && state.appliedIndex == index
                && self.generation == generation
        }
    }

    /// Takes up where the engine's `applied` row of the group stands, or at nothing.
    ///
    /// - Parameters:
    ///   - startRevision: the same for all replicas of the group, at every start.
    ///   - startsClosed: likewise. The shard serves nothing until a restore has filled it.
    ///   - limits: what entries of this level mean. Others than the default are for tests:
    ///     replicas of a group must have the same.
    ///   - counting: of this replica alone.
    package init(
        engine: any StorageEngine, group: GroupID, keyspace: KeyspaceID,
        startRevision: Revision = .initial, startsClosed: Bool = false,
        retiredTerms: RetiredTerms? = nil,
        limits: CommandLimits = .first, counting: KeyCountLimits = KeyCountLimits()
    ) throws(RecordStoreError) {
        self.limits = limits
        self.engine = engine
        self.group = group
        self.keyspace = keyspace
        self.startRevision = startRevision
        layout = KeyLayout(
            group: group, keyspace: keyspace, startsClosed: startsClosed,
            retiredTerms: keyspace.isFHIR ? retiredTerms : nil)
        let view = try storage { () throws(StorageError) in try engine.makeReadView() }
        let state = try AppliedState.load(from: view, layout)
        shared = Mutex(Shared(state: state, trail: DigestTrail([state.mark])))
        keyCounts = SharedKeyCounts(KeyCounts(keptIn: view, layout, state, counting))
    }

    /// The index that a restart after a crash now would replay from: what the log may be truncated
    /// through, once every group's is known.
    package static func persistedAppliedIndex(
        engine: any StorageEngine, group: GroupID
    ) throws(RecordStoreError) -> LogIndex {
        let raw = try storage { () throws(StorageError) in
            try engine.persistedValue(for: KeyLayout.applied(group))
        }
        guard let raw else { return .zero }
        return try AppliedState(decoding: raw, group: group).appliedIndex
    }

    // MARK: Where the shard stands, safe to ask from any thread

    package var appliedIndex: LogIndex { shared.withLock { $0.state.appliedIndex } }
    package var appliedTerm: Term { shared.withLock { $0.state.appliedTerm } }
    package var revision: Revision { shared.withLock { $0.state.revision } }
    package var compactRevision: Revision { shared.withLock { $0.state.compactRevision } }
    /// What watchers may know of: while the shard is being restored, that it is empty.
    package var watchableRevision: Revision { shared.withLock { $0.state.watchableRevision } }
    package var watchableCompactRevision: Revision {
        shared.withLock { $0.state.watchableCompactRevision }
    }
    /// Empty while the shard is being restored.
    package var skippedRevisions: SkippedRevisions {
        shared.withLock { $0.state.watchableSkippedRevisions }
    }
    /// The chained digest of everything applied, at `appliedIndex`.
    package var effectDigest: EffectDigest { shared.withLock { $0.state.digest } }
    /// The same, with the index that it is of.
    package var digestMark: DigestMark { shared.withLock { $0.state.mark } }
    package var digestTrail: DigestTrail { shared.withLock { $0.trail } }
    package var trust: StateTrust { shared.withLock { $0.trust } }
    /// How many states have taken the place of the one before since the store was opened: what is found
    /// wrong with one says nothing of the next.
    package var generation: UInt64 { shared.withLock { $0.generation } }

    /// From now on reads say so. Readers that were made before go on. One that is distrusted stays so
    /// until another takes its place.
    ///
    /// - Parameter generation: which state is meant; nil: the one that is there.
    /// - Returns: whether it has changed.
    @discardableResult
    package func setTrust(_ trust: StateTrust, of generation: UInt64? = nil) -> Bool {
        let hasChanged = shared.withLock { shared in
            guard shared.trust != trust, shared.trust != .distrusted,
                generation ?? shared.generation == shared.generation
            else { return false }
            shared.trust = trust
            return true
        }
        if hasChanged { keyCounts.forget() }
        return hasChanged
    }
    /// The newest stamp in the shard: of entries applied and, once a restore has finished, of the
    /// rows restored. A leader stamps above this as well as above its log, because restored rows
    /// bring stamps that the log never had. The step that activates a restore is refused while its
    /// own stamp is not above them.
    package var newestTimestamp: HybridTimestamp {
        shared.withLock { $0.state.newestTimestamp }
    }
    /// The configuration entry applied last; nil when there was none.
    package var configuration: (index: LogIndex, encoded: Bytes)? {
        shared.withLock { shared in
            guard shared.state.configurationIndex > .zero else { return nil }
            return (shared.state.configurationIndex, shared.state.configuration)
        }
    }
    package var alarms: ShardAlarms { shared.withLock { $0.state.alarms } }
    package var transferPhase: TransferState.Phase { shared.withLock { $0.state.transfer.phase } }
    package var transactionStatus: TransactionStatus {
        shared.withLock { $0.state.transactionStatus }
    }

    package var restoreProgress: RestoreProgress {
        shared.withLock { $0.state.restoreProgress }
    }

    // MARK: Apply

    /// Bytes of rows, and of answers, at which a batch of the engine ends and the next entry begins
    /// another: few entries can change much.
    package static let batchBytesMax = 4 << 20
    /// Only a large command takes a batch beyond this, and `CommandLimits` bound that command.
    static let largeBatchBytes: Int = 2 * batchBytesMax
    /// The events of one batch that are kept for watchers, who read further ones from disk.
    static let eventBytesMax: Int = 16 << 20

    /// Applies all entries, as `applySome` does, batch by batch.
    package func apply(_ entries: [LogEntry]) throws(RecordStoreError) -> [AppliedEntry] {
        var applied: [AppliedEntry] = []
        var rest = entries[...]
        while !rest.isEmpty {
            let batch = try applySome(rest)
            if applied.isEmpty { applied = batch } else { applied += batch }
            rest = rest.drop { $0.index <= appliedIndex }
        }
        return applied
    }

    /// Applies entries in one batch of the engine, the applied index within it: all of them, or as
    /// many from the first on as `batchBytesMax` lets in. Entries up to the applied index are
    /// skipped: they are a replay. After an error nothing of the call has taken effect, and the
    /// shard must be stopped.
    ///
    /// - Parameter entries: without gaps, beginning at or before the entry after `appliedIndex`.
    /// - Returns: one for each entry that was not skipped, at least one if any was not.
    package func applySome(
        _ entries: ArraySlice<LogEntry>
    ) throws(RecordStoreError) -> [AppliedEntry] {
        try applySome(entries, capturing: false).applied
    }

    /// The same, and what it changed.
    ///
    /// - Parameter capturing: false leaves the events out: somebody may read them from disk.
    /// - Parameter isLarge: called, perhaps repeatedly, while the batch grows beyond `largeBatchBytes`. It may block.
    /// - Parameter willErase: called before the commit of a batch whose erased versions need a purge. After the commit,
    ///   a flush and a crash could leave no entry to replay.
    package func applySome(
        _ entries: ArraySlice<LogEntry>, capturing: Bool,
        isLarge: @escaping @Sendable () -> Void = {}, willErase: () -> Void = {}
    ) throws(RecordStoreError) -> (applied: [AppliedEntry], changes: ShardChanges) {
        let (before, indexState) = shared.withLock { shared in
            precondition(!shared.isApplying, "two calls of apply at once in group \(group)")
            shared.isApplying = true
            return (shared.state, shared.indexState)
        }
        defer { shared.withLock { $0.isApplying = false } }
        let fresh = entries.drop { $0.index <= before.appliedIndex }
        guard !fresh.isEmpty else { return ([], ShardChanges(from: before)) }

        let epoch = keyCounts.epoch
        let view = try storage { () throws(StorageError) in try engine.makeReadView() }
        let writer = ShardWriter(
            layout: layout, view: view,
            counter: KeyCounter(keyCounts, epoch: epoch, view, at: before.appliedIndex),
            state: before, startRevision: startRevision, limits: limits,
            preparedCache: preparedCache, capturing: capturing, isLarge: isLarge)
        writer.knownIndexState = indexState
        // A put writes up to three rows, and one more for each term. A FHIR resource has dozens of terms.
        writer.pending.reserveCapacity(3 * fresh.count + (keyspace.isFHIR ? 60 : 0))
        var applied: [AppliedEntry] = []
        applied.reserveCapacity(fresh.count)
        var marks: [DigestMark] = []
        marks.reserveCapacity(fresh.count)
        for entry in fresh {
            precondition(
                entry.index == writer.state.appliedIndex.next,
                "entry \(entry.index) after \(writer.state.appliedIndex) in group \(group)")
            applied.append(try writer.apply(entry))
            marks.append(writer.state.mark)
            if max(writer.pending.bytesWritten, writer.answerBytes) >= Self.batchBytesMax { break }
        }
        if writer.needsPurge { willErase() }
        if writer.pending.hidesEngine {
            // A `StagedRestore` must not be installed after the wipe that ends its attempt.
            try removing.withLock { _ throws(RecordStoreError) in
                writer.pending.skipWipes(where: isEmpty)
                try commit(writer, forgetsCounts: true)
            }
        } else {
            try commit(writer, forgetsCounts: before.restore?.progress.stagingAttempt != nil)
        }
        if writer.state.transactions.isActive {
            preparedCache.keep(only: writer.state.transactions.prepared)
        }
        shared.withLock { shared in
            shared.state = writer.state
            shared.indexState = writer.knownIndexState
            shared.isCommitting = false
            for mark in marks { shared.trail.note(mark) }
        }
        var changes = writer.changes ?? ShardChanges(from: writer.state)
        changes.expunged = writer.expunged
        return (applied, changes)
    }

    /// Counts are told of a change before anybody can see it: of what a view does not have yet they can
    /// take back what they know, but they cannot guess what it has beyond that.
    private func commit(_ writer: ShardWriter, forgetsCounts: Bool) throws(RecordStoreError) {
        keyCounts.noteRows(of: writer.pending, through: writer.state.appliedIndex)
        var batch = writer.makeBatch()
        writer.pending.forgetRows()
        if forgetsCounts {
            keyCounts.close()
        } else {
            keyCounts.note(writer.pending.keyChanges)
        }
        if let parts = keyCounts.partsToKeep(
            after: writer.pending.bytesWritten, at: writer.state.newestTimestamp)
        {
            batch.keep(StoredKeyCounts(revision: writer.state.revision, parts: parts), of: group)
        } else if !writer.expunged.isEmpty {
            // A start updates the kept counts from table `revisions`, which has lost the key's changes.
            batch.delete(KeyLayout.keyCounts(group))
        }
        beginCommit()
        do throws(RecordStoreError) {
            try storage { () throws(StorageError) in
                try engine.commit(exchange(&batch, with: WriteBatch()))
            }
        } catch {
            // They have been told of what did not happen.
            keyCounts.close()
            throw error
        }
        keyCounts.open(after: writer.state.appliedIndex)
    }

    /// Call it before the engine's `applied` row changes.
    func beginCommit() { shared.withLock { $0.isCommitting = true } }

    /// Another state stands in the engine now.
    func replaceState(with state: AppliedState) {
        keyCounts.open(after: state.appliedIndex)
        preparedCache.keep(only: [])
        shared.withLock { shared in
            precondition(!shared.isApplying, "group \(group): a state replaced during apply")
            shared.state = state
            shared.indexState = .none
            shared.isCommitting = false
            // What was applied here before is no part of it.
            shared.trail = DigestTrail([state.mark])
            shared.trust = .trusted
            shared.generation += 1
        }
    }

    // MARK: Read

    /// A reader of the shard as it is now, which later entries do not change. Pins disk space until
    /// it is released.
    ///
    /// - Parameters:
    ///   - unproven: also while it is disputed: for whoever compares replicas.
    ///   - once: for whoever goes through everything: what is read takes no other block's place in memory.
    package func makeReader(
        unproven: Bool = false, once: Bool = false
    ) throws(RecordStoreError) -> RecordReader {
        let trust = trust
        guard trust == .trusted || unproven && trust == .disputed else { throw .distrusted }
        return try makeReaderOfAnyState(once: once)
    }

    /// As `makeReader`, for a request. It reads no row, unless a commit overlaps the call.
    package func makeQuickReader() throws(RecordStoreError) -> RecordReader {
        let epoch = keyCounts.epoch
        let (index, generation) = shared.withLock { ($0.state.appliedIndex, $0.generation) }
        let view = try storage { () throws(StorageError) in try engine.makeReadView() }
        // If no commit has ended since the first look and none is in flight, the view has the state in memory.
        let made: RecordReader? = shared.withLock { shared -> RecordReader? in
            guard shared.isSettled(at: index, generation: generation) else { return nil }
            return RecordReader(
                view: view, at: shared.state, indexState: shared.indexState, of: self,
                generation: generation, epoch: epoch)
        }
        guard let made else { return try makeReader() }
        return made
    }

    /// Whether the reader is of this store, and a new one would have the same state.
    package func isCurrent(_ reader: RecordReader) -> Bool {
        guard reader.counter.isCurrent(in: keyCounts) else { return false }
        let (index, generation): (LogIndex, UInt64) = (reader.appliedIndex, reader.generation)
        return shared.withLock { $0.isSettled(at: index, generation: generation) }
    }

    func makeReaderOfAnyState(once: Bool = false) throws(RecordStoreError) -> RecordReader {
        // First: a view of the next state under this one's number would be blamed for what is gone.
        let generation = generation
        let epoch = keyCounts.epoch
        let view = try storage { () throws(StorageError) in
            try once ? engine.makeReadOnceView() : engine.makeReadView()
        }
        return RecordReader(
            view: view, at: try AppliedState.load(from: view, layout), of: self,
            generation: generation, epoch: epoch)
    }
}

extension AppliedState {
    var mark: DigestMark { DigestMark(index: appliedIndex, digest: digest) }

    /// What the view holds for the group, or a shard to which nothing has been applied.
    static func load(
        from view: any ReadView, _ layout: KeyLayout
    ) throws(RecordStoreError) -> AppliedState {
        let row = KeyLayout.applied(layout.group)
        let raw = try storage { () throws(StorageError) in try view.value(for: row) }
        guard let raw else {
            return AppliedState(keyspace: layout.keyspace, restore: layout.firstRestoreState)
        }
        let state = try AppliedState(decoding: raw, under: row)
        guard state.keyspace == layout.keyspace else {
            throw .keyspaceMismatch(
                group: layout.group, stored: state.keyspace, asked: layout.keyspace)
        }
        return state
    }

    var restoreProgress: RestoreProgress {
        var progress =
            restore?.progress
            ?? RestoreProgress(
                phase: .none, restoreID: "", nextSequence: 0, rowCount: 0, digest: LogicalDigest())
        // A restore's own gap is the only one that ends above its point.
        if let restore, skippedRevisions.end > restore.revision {
            progress.resumedRevision = skippedRevisions.end
        }
        return progress
    }
}
