import Primitives
import RecordModel

/// The phases of a transfer (docs/formats/transfer.md).
///
/// Invariants:
/// 1. Only a transfer's own commands, and transactions prepared before its fence, change the records of a keyspace that
///    is not `serving`.
/// 2. A transfer that has abandoned its target does not open it.
extension ShardWriter {
    private static let cursorBytesMax = 4 << 20

    func perform(_ command: TransferCommand, at timestamp: HybridTimestamp)
        throws(RecordReadFailure) -> TransferState
    {
        let before = state.transfer
        #if PlantedBugs
            var command = command
            if PlantedBug.active == .lateFenceApplied, command.step == .fence {
                command.sequence = before.sequence
            }
        #endif
        guard command.sequence == before.sequence else { return before }
        if before.phase != .loading, let refusal = state.refusal { throw .refused(refusal) }
        let isOwn = command.id == before.id
        // A target could not finish them.
        if case .begin = command.step, !state.transactionStatus.isSettled {
            throw .transfer(
                "the target has unfinished transactions; try again when they have ended")
        }
        var next = before
        switch (command.step, before.phase) {
        case (.begin(let cursor), _) where before.phase == .serving || before.isDiscarded:
            guard state.revision == .initial, state.restore == nil else {
                throw .transfer("the target is not empty: it is at revision \(state.revision)")
            }
            (next.phase, next.cursor) = (.loading, cursor)
        case (.begin(let cursor), .fenced), (.begin(let cursor), .abandoned):
            guard !isOwn else { throw .transfer("transfer \(command.id) has ended") }
            (next.phase, next.cursor) = (.following, cursor)
        case (.copy(let rows, let cursor, let point), .loading) where isOwn,
            (.copy(let rows, let cursor, let point), .following) where isOwn:
            try copy(
                rows, reaching: point, from: before.phase == .following ? state.revision.next : nil,
                at: timestamp)
            next.cursor = cursor
            if point != nil { next.phase = .following }
        case (.open(let extras), .following) where isOwn:
            // Later entries must be stamped after the copied versions. The leader learns their timestamps from apply.
            guard timestamp >= state.newestTimestamp else { return before }
            if let closed = extras?.closedThrough, closed > 0 {
                state.newestTimestamp = max(
                    state.newestTimestamp, HybridTimestamp(microseconds: closed))
                state.transactions.activate(after: state.newestTimestamp.microseconds)
                state.transactions.lastWrite = state.newestTimestamp.microseconds
            }
            try adopt(extras)
            (next.phase, next.cursor) = (.serving, [])
        case (.abandon, .loading) where isOwn:
            try wipeRecords(keepsLeases: true)
            (next.phase, next.cursor) = (.serving, [])
        case (.discard, .loading) where isOwn:
            try wipeRecords(keepsLeases: true)
            (next.phase, next.cursor, needsPurge) = (.abandoned, [], layout.keyspace.isFHIR)
        case (.abandon, .following) where isOwn, (.discard, .following) where isOwn:
            next.phase = .abandoned
        case (.fence, .serving): (next.phase, next.cursor) = (.fenced, [])
        case (.release, .fenced) where isOwn, (.release, _) where isOwn && before.isDiscarded:
            next.phase = .serving
        // It only advances the sequence, so that a fence which is still in flight does nothing.
        case (.release, .serving): break
        default:
            throw .transfer(
                "\(command.name) for transfer \(command.id) does not apply to a keyspace that is \(before.phase)"
                    + (before.id.isEmpty ? "" : " after transfer \(before.id)"))
        }
        guard next.cursor.count <= Self.cursorBytesMax else {
            throw .transfer("the cursor is too large")
        }
        next.sequence += 1
        if next.phase != before.phase {
            next.id = command.id
            // Leases age only while the keyspace serves.
            leaseChanges.append(.cleared)
            if next.phase == .serving {
                leaseChanges += try reading { () throws(RecordStoreError) in try shard.leases() }
                    .map(LeaseChange.begun)
            }
            auditEvents.append(.transferred(id: command.id, next.phase, revision: state.revision))
        }
        state.transfer = next
        note(
            Effect.transfer, Int64(next.phase.rawValue), state.revision.rawValue,
            state.historyFloor.rawValue)
        state.digest.add(next.cursor)
        return next
    }

    /// Replaces the leases, sessions, retention and holds. Leases start again, as after a restore.
    private func adopt(_ extras: TransferExtras?) throws(RecordReadFailure) {
        if let extras {
            let holds = try reading { () throws(RecordStoreError) in try shard.holds() }
            for hold in holds where !hold.isForBackup { pending.delete(layout.hold(hold.name)) }
            for (row, _) in try storedRows(in: leaseRanges + [layout.policyRange]) {
                pending.delete(row)
            }
            var metadata = extras.metadata
            metadata.holds = Array(
                metadata.holds.prefix(RetentionHold.countMax - holds.count(where: \.isForBackup)))
            // The coordinator has no clock.
            if metadata.merge?.microseconds == 0 {
                metadata.merge?.microseconds = state.newestTimestamp.microseconds
            }
            guard metadata.merge?.revision ?? .none <= state.revision else {
                throw .transfer("the merge is after the last revision")
            }
            for (row, value) in layout.rows(of: metadata, in: state)
                + (try rows(of: extras.sessions))
            {
                pending.put(row, value)
                state.digest.add(row)
                state.digest.add(value)
            }
        }
        let leases = try reading { () throws(RecordStoreError) in try shard.leases() }
        try detachKeys(fromLeasesOtherThan: Set(leases.map(\.id)))
    }

    private func rows(of sessions: [SessionCopy]) throws(RecordReadFailure) -> [(Bytes, Bytes)] {
        var rows = [
            (
                layout.sessionCount,
                StoredSessionCount.encode(UInt64(sessions.count), under: layout.sessionCount)
            )
        ]
        for session in sessions {
            #if PlantedBugs
                var session = session
                if PlantedBug.active == .transferDropsResponses { session.responses = [:] }
            #endif
            var stored = StoredSession()
            stored.answeredThrough = session.answeredThrough
            for (sequence, response) in session.responses.sorted(by: { $0.key < $1.key }) {
                let row = layout.answer(session.id, sequence)
                var writer = ByteWriter()
                writer.writeRaw(response)
                let value = writer.seal(under: row)
                guard (try? StoredAnswer(decoding: value, under: row)) != nil else {
                    throw .transfer("a session's response cannot be decoded")
                }
                rows.append((row, value))
                stored.answerCount += 1
                stored.answerBytes += UInt64(value.count)
            }
            rows.append(
                (layout.session(session.id), stored.encode(under: layout.session(session.id))))
        }
        return rows
    }
}

extension RecordReadFailure {
    static func transfer(_ text: String) -> RecordReadFailure { .refused(.transferMismatch(text)) }
}
