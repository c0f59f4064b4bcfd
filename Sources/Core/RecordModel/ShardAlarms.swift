/// What is wrong with the cluster, of the kinds that stop writes: etcd's `AlarmType` as a set.
package struct AlarmSet: OptionSet, Hashable, Sendable {
    package var rawValue: UInt8
    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// A member has no space left, or more data than its quota.
    package static let noSpace = AlarmSet(rawValue: 1)
    /// Members hold different data.
    package static let corrupt = AlarmSet(rawValue: 2)
    package static let all: AlarmSet = [.noSpace, .corrupt]
}

/// The alarms as a shard has them. Group 0 owns them; each other group takes them from its own log, so
/// that all replicas refuse the same commands.
package struct ShardAlarms: Hashable, Sendable {
    /// Group 0's revision at which they stood so: older ones never replace newer ones.
    package var revision: Revision
    package var active: AlarmSet

    package init(revision: Revision, active: AlarmSet) {
        self.revision = revision
        self.active = active
    }

    package static let none = ShardAlarms(revision: .none, active: [])

    /// Why the shard does not carry a command out. What gives space back, and what the cluster decides by
    /// itself, goes on (etcd `applierV3Capped`, `applierV3Corrupt`).
    package func refusal(of body: Command.Body) -> CommandRefusal? {
        if active.contains(.corrupt), body.isAskedForByClients { return .corrupt }
        if active.contains(.noSpace), body.takesSpace { return .noSpace }
        return nil
    }
}

extension Command.Body {
    /// Whether the state would grow by it.
    package var takesSpace: Bool {
        switch self {
        case .operation(let operation): operation.puts
        case .write(let batch, _): batch.puts
        case .transaction(let command): command.part?.body.takesSpace == true
        case .derived(.txn(let txn, _, _, _)): Operation.txn(txn).puts
        case .derived, .restore(.index), .restore(.indexRows), .restore(.stage): true
        case .transfer(let command): command.addsRecords
        case .lease(.grant), .restoreBegin, .restoreRows, .restore(.begin): true
        case .restore(.follow(_, let step)): !step.rows.isEmpty
        case .restore(.demote): false
        case .restore(.activate), .restore(.abort), .restore(.adopt), .expunge: false
        // Whoever wants to delete through one needs one, and their number is bounded.
        case .lease, .compact, .restoreFinish, .restoreActivate, .alarms, .retention: false
        }
    }

    fileprivate var isAskedForByClients: Bool {
        switch self {
        case .operation(let operation): operation.changesState
        case .transaction(let command): command.part?.body.isAskedForByClients == true
        case .write, .compact, .restoreBegin, .restoreRows, .restoreFinish, .restoreActivate: true
        case .restore(.begin), .restore(.activate), .restore(.index), .derived, .expunge: true
        case .restore(.stage), .restore(.adopt), .restore(.indexRows): true
        case .restore(.follow(_, let step)): step.point != nil
        case .restore(.demote): true
        case .transfer(let command): command.addsRecords
        // A restore that an alarm has stopped must be able to roll back.
        case .restore(.abort): false
        case .lease(.grant), .lease(.revoke), .lease(.openSession), .lease(.closeSession): true
        case .lease(.inSteps(let end)): Command.Body.lease(end).isAskedForByClients
        case .retention(.set), .retention(.release): true
        case .retention(.openSnapshot), .retention(.closeSnapshot): true
        // What is to be kept must not end because members differ. It lets nothing go meanwhile.
        case .retention(.hold): false
        case .lease(.expire), .lease(.checkpoint), .lease(.renew), .alarms: false
        // Not by them. But what it lets go may be all that is left of what was damaged.
        case .retention(.advance): true
        }
    }
}

extension TransferCommand {
    /// No alarm stops the other steps, so that a fenced keyspace can always serve again.
    fileprivate var addsRecords: Bool {
        switch step {
        case .begin, .copy: true
        case .open, .abandon, .discard, .fence, .release: false
        }
    }
}

extension Operation {
    fileprivate var puts: Bool {
        switch self {
        case .put: true
        case .range, .deleteRange: false
        case .txn(let txn): (txn.success + txn.failure).contains(where: \.puts)
        }
    }
}

extension RecordBatch {
    fileprivate var puts: Bool {
        writes.contains { write in
            if case .put = write.change { true } else { false }
        }
    }
}
