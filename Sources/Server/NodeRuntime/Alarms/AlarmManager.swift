import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization

/// Alarms: group 0 owns them, and every keyspace's group takes them from its own log. Whoever changes them
/// gives them to the groups at once; the member that leads group 0 gives them to those that lack them,
/// however the change ended.
final class AlarmManager: NodeComponent {
    /// Beyond it another is refused: every change writes all of them.
    private static let alarmsMax = 100

    let context: NodeContext
    private let proposer: Proposer
    private let reads: ReadCoordinator
    private let roster: PeerRoster
    /// The newest record of the alarms that this node has seen.
    private let alarmBoard = Mutex(AlarmRecord())
    private let changed: @Sendable () -> Void

    /// - Parameter changed: called when `knownAlarms` has changed. It must not block.
    init(
        _ context: NodeContext, proposer: Proposer, reads: ReadCoordinator, roster: PeerRoster,
        changed: @escaping @Sendable () -> Void
    ) {
        self.changed = changed
        self.context = context
        self.proposer = proposer
        self.reads = reads
        self.roster = roster
    }

    /// The keyspaces to which this node gives the alarms. A created keyspace gets them from its own leader.
    private var alarmedKeyspaces: [KeyspaceID] {
        stores.keyspaces.filter {
            $0.isPlaced ? board.status(of: $0.group)?.role == .leader : $0 != .system
        }.filter { !context.conditions.isPaused($0.group) }
    }

    /// The alarms as this node has heard of them, without asking anybody.
    var knownAlarms: [Alarm] { alarmBoard.withLock { $0.alarms } }

    func alarms() async -> Result<[Alarm], NodeError> {
        await alarmRecord().map(\.alarms)
    }

    private func alarmRecord() async -> Result<AlarmRecord, NodeError> {
        let read = await reads.read(.system) { reader throws(RecordReadFailure) in
            try AlarmRecord.read(reader)
        }
        return read.flatMap(\.self)
    }

    /// Answers once every keyspace refuses, or serves again.
    ///
    /// - Returns: the alarm that was raised or cleared; nil when there was none to clear.
    func change(_ change: AlarmChange) async -> Result<Alarm?, AlarmFailure> {
        while true {
            let record: AlarmRecord
            switch await alarmRecord() {
            case .success(let found): record = found
            case .failure(let error): return .failure(.node(error))
            }
            publish(record)
            let (alarms, alarm) = change.applied(to: record.alarms)
            guard alarms.count <= Self.alarmsMax else { return .failure(.node(.overloaded)) }
            guard alarms != record.alarms else {
                return await give(record.forShards).map { alarm }
            }
            let txn = record.replacing(with: alarms)
            switch await proposer.submit(.operation(.txn(txn)), to: .system) {
            case .failure(let error): return .failure(.node(error))
            case .success(let outcome):
                guard case .success(.operation(.txn(let result))) = outcome.result else {
                    return .failure(
                        .node(
                            .storage(
                                "failed to store the alarms: the system keyspace rejected the write"
                            )))
                }
                // Somebody else has changed them meanwhile: once more, from what they are now.
                guard result.succeeded else { continue }
                let written = AlarmRecord(alarms: alarms, revision: outcome.revision)
                // Before the response: the client may ask for this member's status next.
                publish(written)
                return await give(written.forShards).map { alarm }
            }
        }
    }

    private func give(_ alarms: ShardAlarms, onlyPlaced: Bool = false) async -> Result<
        Void, AlarmFailure
    > {
        let missing = await withTaskGroup(of: KeyspaceID?.self) { group in
            for keyspace in alarmedKeyspaces
            where (keyspace.isPlaced || !onlyPlaced) && lacks(alarms, keyspace) {
                // An audit group must write to trim itself. `AuditReplicas` refuses its new blocks instead.
                let given = ShardAlarms(
                    revision: alarms.revision,
                    active: alarms.active.subtracting(keyspace.auditGroup == nil ? [] : .noSpace))
                group.addTask {
                    guard case .success = await self.proposer.submit(.alarms(given), to: keyspace)
                    else {
                        return keyspace
                    }
                    return nil
                }
            }
            return await group.reduce(into: [KeyspaceID]()) {
                if let keyspace = $1 { $0.append(keyspace) }
            }
        }
        return missing.isEmpty ? .success(()) : .failure(.notTaken(missing.sorted()))
    }

    private func lacks(_ alarms: ShardAlarms, _ keyspace: KeyspaceID) -> Bool {
        guard let store = stores[keyspace.group] else { return false }
        return store.alarms.revision < alarms.revision
    }

    /// Makes a newer record the one that Status, `/health` and the metrics report.
    private func publish(_ record: AlarmRecord) {
        let raised = alarmBoard.withLock { board -> [Alarm]? in
            guard board.revision < record.revision else { return nil }
            defer { board = record }
            return record.alarms.filter { !board.alarms.contains($0) }
        }
        guard let raised else { return }
        changed()
        for alarm in raised {
            let effect =
                switch alarm.cause {
                case .request, .quota, .disk, .dispute:
                    "writes are refused until it is cleared; see spinectl alarm list"
                case .fullMember:
                    "a member's disk is full; keyspaces that cannot do without it refuse writes"
                case .snapshot:
                    "a member cannot catch up, because a group snapshot does not fit on its disk"
                case .rebuild:
                    "a member's data is corrupt and is being replaced; the other members keep serving"
                }
            logger.warning(
                "alarm raised: \(effect)",
                metadata: ["alarm": "\(alarm.kind.name)", "member": "\(alarm.member)"])
        }
    }

    /// Learns what group 0 says here and now. Called whenever it may have changed.
    ///
    /// - Returns: whether some group has not taken it.
    func followAlarms() async -> Bool {
        let read = await reads.read(.system, linearizable: false) {
            reader throws(RecordReadFailure) in
            try AlarmRecord.read(reader)
        }
        guard case .success(.success(let record)) = read else { return true }
        publish(record)
        guard record.revision > .none else { return false }
        guard board.status(of: .system)?.role == .leader else {
            return (try? await give(record.forShards, onlyPlaced: true).get()) == nil
        }
        // Nobody else could say that there is space again.
        let removed = roster.current.membership.removed
        for alarm in record.alarms where removed.contains(alarm.member) {
            _ = await change(.clear(member: alarm.member, alarm.kind))
        }
        if case .failure = await give(record.forShards) { return true }
        return false
    }
}

extension AlarmChange {
    /// - Returns: the alarms afterwards, and the one that this is about.
    func applied(to alarms: [Alarm]) -> ([Alarm], Alarm?) {
        switch self {
        case .raise(let alarm):
            guard
                let place = alarms.firstIndex(where: {
                    $0.member == alarm.member && $0.kind == alarm.kind
                })
            else { return (alarms + [alarm], alarm) }
            // What an operator asks for stays until an operator ends it.
            var alarms = alarms
            if alarm.cause == .request || alarms[place].cause == .snapshot { alarms[place] = alarm }
            if alarm.cause == .fullMember, alarms[place].cause == .disk { alarms[place] = alarm }
            return (alarms, alarms[place])
        case .clear(let member, let kind, let cause):
            let alarm = alarms.first {
                $0.member == member && $0.kind == kind && (cause == nil || $0.cause == cause)
            }
            return (alarms.filter { $0 != alarm }, alarm)
        }
    }
}
