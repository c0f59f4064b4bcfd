import Primitives
import RecordModel
import StorageEngine
import Synchronization

/// Reads one shard as it was when the reader was made. Safe to use from several threads at once;
/// work is done on the caller's thread. While a restore has begun and not been activated, every
/// read is refused.
package struct RecordReader: Sendable {
    private struct Source: Sendable {
        let view: any ReadView
        let engine: any StorageEngine
        let layout: KeyLayout
        var state: AppliedState
        /// nil if it has to be read.
        let indexState: DerivedIndexState??
        let counter: KeyCounter
        let preparedCache: PreparedCache
    }

    /// A request copies its reader many times, and the source holds many references that all threads count.
    private final class SharedSource: Sendable {
        let source: Source
        let isClosed: Bool
        let knowsIndexState: Bool
        let gaps: SkippedRevisions
        let packing = Mutex<DerivedIndexState.Packing??>(.none)

        init(_ source: Source, startRevision: Revision) {
            isClosed = source.state.refusal != nil
            if case .some = source.indexState {
                knowsIndexState = true
            } else {
                knowsIndexState = false
            }
            gaps = source.state.gaps(startRevision: startRevision)
            self.source = source
        }
    }

    private var shared: SharedSource
    /// `RecordStore.generation` of what is read.
    package let generation: UInt64
    /// Whether anybody waits for what is read: asked now and then by what may go through many rows, which are ranges,
    /// queries, histories, exports and lists of leases or their keys. After a no they return at once, and their result,
    /// or refusal, means nothing. nil: it is always wanted.
    package var isAwaited: (@Sendable () -> Bool)?
    /// Asked as a range, a query or a history grows, with the bytes of all its records. After a no, a range is refused
    /// as `answerTooLarge`, and a page ends early.
    package var mayHold: (@Sendable (Int) -> Bool)?
    /// Whether reads are refused as `locked` if a prepared transaction would change their result.
    package var meetsPreparedWrites = false
    /// Reads a standby's group although it is closed. Nothing that such a reader returns may reach a client.
    package var readsStandby = false
    /// The reader was handed to an event loop, where only `Store.scan` and `Store.attemptInMemory` may read rows with it.
    package var isBrief = false
    /// An attempt on the event loop has been given up.
    package var needsReadThread = false
    /// Transactions prepared after this time are ignored. A read of one key may ignore those prepared since it began.
    package var preparedThrough = UInt64.max
    /// Both are set by `at(moment:)`.
    package internal(set) var moment: UInt64?
    package internal(set) var cut: RevisionCut?

    /// - Parameter epoch: of the store's `keyCounts`, asked for before the view was made.
    init(
        view: any ReadView, at state: AppliedState, indexState: DerivedIndexState?? = .none,
        of store: RecordStore, generation: UInt64,
        epoch: UInt64
    ) {
        let counter = KeyCounter(store.keyCounts, epoch: epoch, view, at: state.appliedIndex)
        shared = SharedSource(
            Source(
                view: view, engine: store.engine, layout: store.layout, state: state,
                indexState: indexState, counter: counter,
                preparedCache: store.preparedCache), startRevision: store.startRevision)
        self.generation = generation
    }

    var view: any ReadView { shared.source.view }
    /// For size estimates only.
    var engine: any StorageEngine { shared.source.engine }
    var layout: KeyLayout { shared.source.layout }
    var counter: KeyCounter { shared.source.counter }
    var preparedCache: PreparedCache { shared.source.preparedCache }
    private var state: AppliedState { _read { yield shared.source.state } }

    /// Whether a restore or a transfer is filling the shard.
    var isClosed: Bool { shared.isClosed }
    /// As `AppliedState.gaps`.
    var checkedGaps: SkippedRevisions { shared.gaps }

    var knownIndexState: DerivedIndexState?? { shared.source.indexState }
    /// Whether `derivedState` reads no row.
    package var knowsIndexState: Bool { shared.knowsIndexState }
    var rememberedPacking: DerivedIndexState.Packing?? { shared.packing.withLock { $0 } }

    /// Saves reading the index's state for each scan of postings.
    ///
    /// - Parameter packing: as `derivedState` returns it for this reader's state.
    package func remember(packing: DerivedIndexState.Packing?) {
        shared.packing.withLock { $0 = .some(packing) }
    }

    package var group: GroupID { layout.group }
    package var keyspace: KeyspaceID { layout.keyspace }
    package var revision: Revision { state.revision }
    package var appliedIndex: LogIndex { state.appliedIndex }
    package var compactRevision: Revision { state.compactRevision }
    package var newestTimestamp: HybridTimestamp { state.newestTimestamp }
    package var effectDigest: EffectDigest { state.digest }
    package var restoreProgress: RestoreProgress { state.restoreProgress }
    var restoreState: RestoreState? { state.restore }
    package var transfer: TransferState { state.transfer }
    package var transactionStatus: TransactionStatus { state.transactionStatus }
    package var alarms: ShardAlarms { state.alarms }
    package var skippedRevisions: SkippedRevisions { state.skippedRevisions }

    /// What is superseded at or below it is out of sight, whether removed yet or not. At most
    /// `compactRevision`, which only etcd's reads are held against.
    package var historyFloor: Revision { state.historyFloor }
    /// What a restore must be told for it to stand there as well.
    package var statedHistoryFloor: Revision? {
        state.historyFloor == state.impliedHistoryFloor ? nil : state.historyFloor
    }

    var tables: TableView { TableView(view: view, pending: nil) }

    /// What every read starts with.
    func shard() throws(RecordReadFailure) -> ShardView {
        if isClosed, !(readsStandby && restoreProgress.isFollowing), let refusal = state.refusal {
            throw .refused(refusal)
        }
        return uncheckedShard
    }

    /// The rows as they are, even during a restore.
    var uncheckedShard: ShardView {
        ShardView(
            layout: layout, tables: tables, counter: counter, revision: state.revision,
            compactRevision: state.compactRevision, historyFloor: state.historyFloor,
            skippedRevisions: checkedGaps, isAwaited: isAwaited,
            moment: cut?.revision == state.revision ? nil : cut)
    }

    /// etcd's Range. `count` is of all keys of the range, whatever the limit: the first that asks walks
    /// over them (`KeyCounts`).
    package func range(
        _ request: RangeRequest, _ limits: AnswerLimits = .read
    ) throws(RecordReadFailure) -> RangeResult {
        let shard = try shard()
        if let refusal = Operation.range(request).validate() { throw .refused(refusal) }
        try checkPrepared(Footprint(request.range), at: request.revision)
        var room = AnswerRoom(limits, mayHold: mayHold)
        return try shard.range(request, &room)
    }

    /// A transaction that changes nothing, answered without a log entry. One that may change
    /// something (`Operation.changesState`) is a bug of the caller.
    package func compare(
        _ txn: TxnRequest, _ limits: AnswerLimits = .read
    ) throws(RecordReadFailure) -> TxnResult {
        let operation = Operation.txn(txn)
        precondition(!operation.changesState, "a reader was given a transaction that writes")
        let shard = try shard()
        if let refusal = operation.validate() { throw .refused(refusal) }
        try checkPrepared(Footprint(operation))
        let path = try reading { () throws(RecordStoreError) in try shard.path(of: txn) }
        var walk = path
        try shard.checkRanges(txn, &walk)
        walk = path
        var room = AnswerRoom(limits, mayHold: mayHold)
        return try shard.readOnly(txn, &walk, &room)
    }

    /// A record, now or as it was. Revisions below the history floor are refused, and not those that only
    /// etcd's clients have compacted.
    package func record(
        _ key: Bytes, at past: Revision? = nil
    ) throws(RecordReadFailure) -> Record? {
        let shard = try shard()
        try checkPrepared(Footprint(KeyRange.key(key)), at: past)
        guard let past = past ?? shard.moment?.revision else {
            return try reading { () throws(RecordStoreError) in try shard.newest(key)?.record }
        }
        try check(past)
        try shard.refuseSkipped(past)
        return try reading { () throws(RecordStoreError) in
            try shard.record(key, at: shard.cut(past).revision(of: key))
        }
    }

    /// Where a read of the past may look.
    func check(_ past: Revision) throws(RecordReadFailure) {
        if past > revision { throw .refused(.futureRevision(current: revision)) }
        if past < historyFloor { throw .refused(.compacted(floor: historyFloor)) }
    }
}
