import Primitives
import RecordModel

/// Copies a keyspace to another cluster, and moves its writes there (docs/operations/mirror.md).
///
/// Invariants:
/// 1. The target is opened only after the source is fenced, and with all its changes.
/// 2. The source is released only after the target is abandoned, which it then stays.
/// 3. An abandoned target follows again only after its last mirror's fence is void.
package struct Mirror {
    private let source: any TransferParty
    private let target: any TransferParty
    /// Names the source's cluster and keyspace.
    private let origin: String
    /// etcd has no fence, no history before its copy, and no timestamps.
    private let isEtcd: Bool

    package init(source: any TransferParty, target: any TransferParty, origin: String, isEtcd: Bool)
    {
        self.source = source
        self.target = target
        self.origin = origin
        self.isEtcd = isEtcd
    }

    package var form: TransferRead.Form { isEtcd ? .untimedDigest : .digest }
    private var sources: [Transfer.Source] { [(source, .everything)] }

    /// The mirror that the target is in.
    package func resume() throws -> Transfer {
        let state = try target.read(.status).state
        guard state.phase == .loading || state.phase == .following else {
            throw TransferFailure(
                "the target is \(state.phase), and follows no source; see spinectl mirror start")
        }
        let transfer = try Transfer(sources: sources, target: target, state: state, isMirror: true)
        guard transfer.cursor.origin == origin else {
            throw TransferFailure("the target mirrors \(transfer.cursor.origin), not \(origin)")
        }
        return transfer
    }

    /// Whether the last cutover from this source has opened the target.
    package func isCutOver() throws -> Bool {
        let (opened, fenced) = (try target.read(.status).state, try source.read(.status).state)
        return opened.phase == .serving && fenced.phase == .fenced && opened.id == fenced.id
    }

    /// Begins a mirror, or continues the one that the target is in.
    ///
    /// - Parameter id: for a new mirror; it must never have been used.
    /// - Parameter releaseFailed: returns if the mirror is to begin without invariant 3.
    package func start(
        id: String, releaseFailed: (any Error) throws -> Void = { throw $0 }
    ) throws -> Transfer {
        let status = try target.read(.status)
        if status.state.phase == .loading || status.state.phase == .following {
            return try resume()
        }
        let own = try source.read(.status)
        guard own.state.phase == .serving else {
            throw TransferFailure(
                "the source is \(own.state.phase), and takes no writes; are source and target swapped? See spinectl mirror status"
            )
        }
        // An interrupted abort may have left a fence in flight, which no later mirror could release.
        if status.state.phase == .abandoned, !status.state.isDiscarded, !isEtcd {
            do { try Self.release(source, fencedFor: status.state.id) } catch {
                try releaseFailed(error)
            }
        }
        guard status.state.phase == .serving || status.state.isDiscarded else {
            return try rejoin(status, id: id)
        }
        guard status.revision == .initial else {
            throw TransferFailure("the target is not empty: it is at revision \(status.revision)")
        }
        _ = try Transfer.begin(
            id, origin: origin, sources: sources, target: target, state: status.state,
            withHistory: !isEtcd)
        return try resume()
    }

    /// A closed keyspace follows from its own revision, if the source had the same records then.
    private func rejoin(_ status: TransferPage, id: String) throws -> Transfer {
        let (revision, own) = (status.revision, try source.read(.status))
        guard isEtcd || own.floor <= revision, revision <= own.revision else {
            throw TransferFailure(
                "the target is at revision \(revision), and the source has its changes from \(own.floor) to "
                    + "\(own.revision); mirror into an empty keyspace")
        }
        let floor = isEtcd ? revision : max(own.floor, status.floor)
        try source.hold(Transfer.holdName(id), at: floor, seconds: Transfer.holdSeconds)
        var next: Bytes? = []
        while let lower = next {
            let keys = KeyInterval(lower: lower, upper: nil)
            let (page, isEqual) = try Transfer.compare(
                keys, at: revision, floor: floor, form, source, target)
            guard isEqual else {
                source.releaseHold(Transfer.holdName(id))
                throw TransferFailure(
                    "the target is not a copy of the source at revision \(revision); mirror into an empty keyspace",
                    keys: KeyInterval(lower: lower, upper: page.nextKey))
            }
            next = page.nextKey
        }
        let cursor = TransferCursor(origin: origin, legs: [.init(revision: revision, floor: floor)])
        try target.apply(.begin(cursor: cursor.encoded), for: id, after: status.state)
        return try resume()
    }

    /// The hold keeps both floors below the compared revisions, wherever the mirror's own hold moves.
    package func verify(_ transfer: inout Transfer) throws -> Transfer.Verification {
        guard transfer.cursor.isCopied else {
            throw TransferFailure(
                "the first copy is not complete; let spinectl mirror start finish it")
        }
        try transfer.catchUp()
        try source.hold(
            transfer.holdName + "v", at: try source.read(.status).floor,
            seconds: Transfer.holdSeconds)
        return try transfer.verify(form)
    }

    /// nil unless an interrupted cutover has verified the target and fenced the source.
    package func interruptedCutover(_ transfer: Transfer) throws -> Transfer.Verification? {
        let state = try source.read(.status).state
        guard state.phase == .fenced, state.id == transfer.id else { return nil }
        return Transfer.Verification(revisions: transfer.cursor.legs.map(\.revision))
    }

    package func endVerification(of transfer: Transfer) {
        source.releaseHold(transfer.holdName + "v")
    }

    /// Fences the source, copies and compares its last changes, and opens the target. Writes pause meanwhile.
    package func cutOver(_ transfer: inout Transfer, _ verified: inout Transfer.Verification) throws
    {
        let id = transfer.id
        var state = try source.read(.status).state
        while !isEtcd, state.phase != .fenced || state.id != id {
            guard state.phase == .serving else {
                throw TransferFailure(
                    "the source is \(state.phase) for another mirror (\(state.id))")
            }
            // After the source's sequence is read: an abort changes the target first, and then that sequence.
            try transfer.refresh()
            state = try source.apply(.fence, for: id, after: state)
        }
        try transfer.verifyChanges(&verified, form)
        let last = try source.read(.extras)
        guard last.revision == transfer.cursor.legs[0].revision else {
            throw TransferFailure("the source still takes writes; stop all its clients first")
        }
        try transfer.apply(
            .copy(
                rows: [], cursor: transfer.cursor.encoded,
                Transfer.point(of: last, at: transfer.cursor.legs[0])))
        try transfer.open(try TransferExtras(decoding: last.content[...]))
    }

    package func releaseHolds(of id: String) {
        for name in [Transfer.holdName(id), Transfer.holdName(id) + "v"] {
            source.releaseHold(name)
        }
    }

    /// Ends the mirror, and lets a fenced source serve again.
    package func abort() throws {
        var state = try target.read(.status).state
        let id = state.id
        guard state.phase != .fenced, state.phase != .serving else {
            throw TransferFailure(
                try isCutOver()
                    ? "the cutover is complete; to roll back, start a mirror in the other direction"
                    : "the target is \(state.phase), and follows no source")
        }
        if state.isDiscarded { return releaseHolds(of: id) }
        let found = try TransferCursor(decoding: state.cursor).origin
        guard found == origin else {
            throw TransferFailure("the target mirrors \(found), not \(origin)")
        }
        var isEmptied = false
        while state.id == id, state.phase == .loading || state.phase == .following {
            let before = state
            state = try target.apply(.abandon, for: id, after: before)
            isEmptied =
                before.phase == .loading && state.phase == .serving
                && state.sequence == before.sequence + 1
        }
        guard state.id == id, state.phase == .abandoned || isEmptied else {
            throw TransferFailure("the target was opened meanwhile; the source stays fenced")
        }
        if !isEtcd, !isEmptied, !state.isDiscarded { try Self.release(source, fencedFor: id) }
        releaseHolds(of: id)
    }

    /// Also makes a fence that is still in flight void.
    package static func release(_ source: any TransferParty, fencedFor id: String) throws {
        var state = try source.read(.status).state
        while state.phase == .serving || state.phase == .fenced && state.id == id {
            let before = state.sequence
            state = try source.apply(.release, for: id, after: state)
            if state.phase == .serving, state.sequence > before { return }
        }
    }

    /// Opens a target whose source is lost, without the changes, leases and sessions that it lacks.
    ///
    /// - Parameter id: as for `start`, in case the target was abandoned.
    /// - Parameter jump: gives a revision above any that the source can have issued after the target's. With nil, the
    ///   target keeps its revision and its settings.
    package static func forceOpen(
        _ target: any TransferParty, id: String, jump: ((Revision) -> Revision)?
    ) throws {
        var state = try target.read(.status).state
        if state.phase == .abandoned, !state.isDiscarded {
            state = try target.apply(.begin(cursor: state.cursor), for: id, after: state)
        }
        guard state.phase == .following else {
            throw TransferFailure(
                "the target is \(state.phase); only a complete copy that follows, or was abandoned, can be opened"
            )
        }
        var transfer = try Transfer(
            sources: [(target, .everything)], target: target, state: state, isMirror: true)
        guard let jump else { return try transfer.open(nil) }
        var point = try target.read(.status).point
        let gap = SkippedRevisions.Gap(point: point.revision, resumed: jump(point.revision))
        guard let skipped = SkippedRevisions(point.skippedRevisions.gaps + [gap]) else {
            throw TransferFailure("the keyspace cannot skip any more revisions")
        }
        (point.revision, point.skippedRevisions) = (gap.resumed, skipped)
        // No source has this origin, so no mirror continues across the gap.
        let cursor = TransferCursor(
            origin: "a lost source", legs: [.init(revision: gap.resumed, floor: .none)])
        try transfer.apply(.copy(rows: [], cursor: cursor.encoded, point))
        guard transfer.cursor == cursor else {
            throw TransferFailure("the target still gets changes from its source")
        }
        // The source's retention is unknown, so nothing may be erased until an operator sets one.
        var extras = TransferExtras()
        extras.metadata.retention = .all
        try transfer.open(extras)
    }
}
