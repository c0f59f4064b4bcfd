import Primitives
import RecordModel
import RecordStore
import StorageEngine

/// The record store over an engine in memory. Where it makes no snapshots of its group, the group's log
/// is never truncated, and a store that is lost is made anew from the log's beginning.
final class RecordMachine: StateMachine {
    /// What applying has given, for those who are told of it beside the clients.
    struct News {
        var applied: [AppliedEntry] = []
        /// One for each batch of the engine.
        var changes: [ShardChanges] = []
    }

    let makesSnapshots: Bool
    private let isShard: Bool
    private let group: GroupID
    private(set) var engine: MemoryEngine
    private(set) var store: RecordStore?
    /// Of the last call of `apply`.
    private(set) var news = News()
    private(set) var leasesAtStart: [Lease] = []
    /// What the state was last made of, when nothing had been applied since.
    private(set) var installedAtStart: (index: LogIndex, term: Term)?
    /// Somebody wants to be told of events.
    var isWatched = false

    init(group: GroupID, makesSnapshots: Bool, isShard: Bool = false) {
        self.group = group
        self.isShard = isShard
        self.makesSnapshots = makesSnapshots
        engine = MemoryEngine()
    }

    var appliedIndex: LogIndex { store?.appliedIndex ?? .zero }
    var appliedTerm: Term { store?.appliedTerm ?? .zero }
    var digest: UInt64 { store?.effectDigest.value ?? 0 }
    var newestTimestamp: HybridTimestamp { store?.newestTimestamp ?? .zero }
    var configuration: (index: LogIndex, encoded: Bytes)? { store?.configuration }

    /// What does not run is not asked.
    var running: RecordStore {
        guard let store else { preconditionFailure("group \(group) is used while it is stopped") }
        return store
    }

    func apply(_ entries: [LogEntry]) throws(MachineFailure) -> [MachineAnswer] {
        let store = running
        news = News()
        var rest = entries[...]
        while !rest.isEmpty {
            do throws(RecordStoreError) {
                let (applied, changes) = try store.applySome(rest, capturing: isWatched)
                news.applied += applied
                news.changes.append(changes)
            } catch {
                throw MachineFailure(error)
            }
            rest = rest.drop { $0.index <= store.appliedIndex }
        }
        return news.applied.compactMap { entry in
            guard let proposal = entry.proposalID, let outcome = entry.outcome else { return nil }
            return MachineAnswer(
                index: entry.index, proposal: proposal,
                answer: isShard
                    ? .shard(TransactionResponse(applied: outcome.result)) : WorkloadAnswer(outcome)
            )
        }
    }

    func flush() throws(MachineFailure) {
        do throws(StorageError) {
            try engine.flush()
        } catch {
            throw MachineFailure(.storage(error))
        }
    }

    func persistedIndex() throws(MachineFailure) -> LogIndex {
        var engine = self.engine
        if store == nil {
            do throws(StorageError) {
                engine = try engine.open()
            } catch {
                throw MachineFailure(.storage(error))
            }
        }
        do throws(RecordStoreError) {
            return try RecordStore.persistedAppliedIndex(engine: engine, group: group)
        } catch {
            throw MachineFailure(error)
        }
    }

    // MARK: Snapshots

    func snapshot() throws(MachineFailure) -> MachineSnapshot? {
        guard makesSnapshots, !isDistrusted else { return nil }
        do throws(RecordStoreError) {
            return .records(try running.makeGroupSnapshot())
        } catch {
            throw MachineFailure(error)
        }
    }

    // MARK: Distrust

    /// Nothing is read from it until a snapshot has taken its place.
    var isDistrusted: Bool { store?.trust == .distrusted }

    func distrust() { _ = running.setTrust(.distrusted) }

    // MARK: Starts and stops

    func stop(seed: UInt64) {
        store = nil
        isWatched = false
        engine.stop(seed: seed)
    }

    func start() throws(MachineFailure) {
        do throws(StorageError) {
            engine = try engine.open()
        } catch {
            throw MachineFailure(.storage(error))
        }
        do throws(RecordStoreError) {
            let store = try RecordStore(engine: engine, group: group, keyspace: .default)
            leasesAtStart = try store.leases()
            installedAtStart = try store.installedSnapshot
            self.store = store
        } catch {
            // What was opened must be stopped before it can be opened again.
            engine.stop(seed: 0)
            throw MachineFailure(error)
        }
    }

    func wipe() {
        precondition(store == nil, "the disk of a running group is wiped")
        engine = MemoryEngine()
        engine.stop(seed: 0)
    }

    /// What a stopped machine has on its disk, now or at an earlier stop.
    var image: MemoryEngine {
        get { engine }
        set { engine = newValue }
    }

    /// Answers a read from what is applied.
    func read(_ operation: StoreOperation) throws(MachineFailure) -> WorkloadAnswer {
        guard case .range(let range, let revision, let limit) = operation else {
            preconditionFailure("\(operation) is no read")
        }
        do throws(RecordReadFailure) {
            let reader = try makeReader()
            let result = try reader.range(
                RangeRequest(range: range, revision: revision, limit: limit))
            return .store(StoreReply(StoreAnswer(.range(result)), revision: reader.revision))
        } catch {
            switch error {
            case .refused: return .refused
            case .store(let error): throw MachineFailure(error)
            }
        }
    }

    func makeReader() throws(RecordReadFailure) -> RecordReader {
        do throws(RecordStoreError) {
            return try running.makeReader()
        } catch {
            throw .store(error)
        }
    }
}

extension MachineFailure {
    /// One call fails, and the next start finds nothing wrong.
    static let passing = "a call that fails once"

    init(_ error: RecordStoreError) {
        switch error {
        case .storage(.inputOutput(Self.passing)):
            self.init(isLoss: false, description: "\(error)")
        case .storage(.corruption), .storage(.inputOutput), .corruptRow, .inconsistent:
            self.init(isLoss: true, description: "\(error)")
        case .storage, .distrusted, .unsupportedSemantics, .keyspaceMismatch, .rowsNotIngested:
            self.init(isLoss: false, description: "\(error)")
        }
    }
}

extension WorkloadAnswer {
    init(_ outcome: CommandOutcome) {
        switch outcome.result {
        case .success(.operation(let result)):
            self = .store(StoreReply(StoreAnswer(result), revision: outcome.revision))
        case .success(.write(let answer)):
            if case .tooLarge = answer.outcome { self = .refused } else { self = .batch(answer) }
        case .failure(.noSpace), .failure(.corrupt): self = .declined
        case .success: self = .done
        case .failure: self = .refused
        }
    }
}

extension StoreOperation {
    /// As the record store is asked.
    var operation: Operation {
        switch self {
        case .range(let range, let revision, let limit):
            .range(RangeRequest(range: range, revision: revision, limit: limit))
        case .put(let key, let value, let wantsPrevious):
            .put(PutRequest(key: key, value: value, wantsPrevious: wantsPrevious))
        case .delete(let range, let wantsPrevious):
            .deleteRange(DeleteRangeRequest(range: range, wantsPrevious: wantsPrevious))
        case .txn(let compares, let then, let otherwise):
            .txn(
                TxnRequest(
                    compares: compares, success: then.map(\.operation),
                    failure: otherwise.map(\.operation)))
        }
    }
}
