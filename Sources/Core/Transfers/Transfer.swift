import Primitives
import RecordModel

/// Fills one target from one or two sources: it copies their versions, and then follows their changes
/// (docs/formats/transfer.md). It keeps nothing that the target does not have, so it may crash, or run twice at once.
package struct Transfer {
    package typealias Source = (party: any TransferParty, keys: KeyInterval)

    /// How long a source keeps its history for a coordinator that has stopped.
    package static let holdSeconds: Int64 = 24 * 3_600

    package let id: String
    let sources: [Source]
    let target: any TransferParty
    /// A mirror's target can be read as soon as the copy is complete. A shard stays `loading` until the end, because
    /// the changes of two sources have no common order.
    let isMirror: Bool
    package private(set) var state: TransferState
    package private(set) var cursor: TransferCursor
    /// What each source said last.
    package private(set) var lastPages: [TransferPage]

    var holdName: String { Self.holdName(id) }
    static func holdName(_ id: String) -> String { RetentionHold.transferPrefix + id }

    /// Continues from the target's state.
    init(sources: [Source], target: any TransferParty, state: TransferState, isMirror: Bool) throws
    {
        id = state.id
        self.sources = sources
        self.target = target
        self.state = state
        self.isMirror = isMirror
        cursor = try TransferCursor(decoding: state.cursor)
        lastPages = sources.map { _ in TransferPage() }
        guard cursor.legs.count == sources.count else {
            throw TransferFailure("the target has other sources")
        }
    }

    /// Holds each source's history, and lets an empty target begin to load.
    static func begin(
        _ id: String, origin: String, sources: [Source], target: any TransferParty,
        state: TransferState,
        withHistory: Bool = true
    ) throws -> TransferState {
        var cursor = TransferCursor(origin: origin, legs: [])
        for source in sources {
            let status = try source.party.read(.status)
            try source.party.hold(holdName(id), at: status.floor, seconds: holdSeconds)
            cursor.legs.append(
                .init(
                    revision: status.revision, floor: withHistory ? status.floor : status.revision,
                    nextKey: source.keys.lower))
        }
        return try target.apply(.begin(cursor: cursor.encoded), for: id, after: state)
    }

    /// The revisions that the target lacked at the last step.
    package var lag: Int64 {
        zip(lastPages, cursor.legs).reduce(0) {
            $0 + max(0, $1.0.revision.rawValue - $1.1.revision.rawValue)
        }
    }

    /// Copies one page from each source.
    ///
    /// - Returns: whether the target now has all that the sources had when they were read.
    package mutating func step() throws -> Bool {
        var isCurrent = true
        for index in sources.indices {
            let (leg, source) = (cursor.legs[index], sources[index])
            var next = cursor
            let page: TransferPage
            if let key = leg.nextKey {
                let rest = KeyInterval(lower: key, upper: source.keys.upper)
                page = try source.party.read(
                    .versions(
                        rest, after: leg.nextAfter, through: leg.revision, floor: leg.floor, .rows))
                (next.legs[index].nextKey, next.legs[index].nextAfter) = (
                    page.nextKey, page.nextAfter
                )
            } else {
                page = try source.party.read(
                    .changes(source.keys, after: leg.revision, through: nil, .rows))
                next.legs[index].revision = page.through
            }
            lastPages[index] = page
            next.rows += page.count
            if next != cursor {
                let point =
                    isMirror && next.isCopied ? Self.point(of: page, at: next.legs[index]) : nil
                try apply(.copy(rows: page.content, cursor: next.encoded, point))
            }
            isCurrent =
                isCurrent && cursor.legs[index].nextKey == nil
                && cursor.legs[index].revision >= page.revision
        }
        return isCurrent
    }

    package mutating func catchUp() throws { while try !step() {} }

    /// Renews the sources' holds. A mirror's moves up to what the target has.
    package func renewHolds() throws {
        for (source, leg) in zip(sources, cursor.legs) {
            let revision = isMirror && cursor.isCopied ? leg.revision : leg.floor
            try source.party.hold(holdName, at: revision, seconds: Self.holdSeconds)
        }
    }

    mutating func apply(_ step: TransferCommand.Step) throws {
        try adopt(try target.apply(step, for: id, after: state))
    }

    /// Another coordinator may have advanced the target.
    package mutating func refresh() throws { try adopt(try target.read(.status).state) }

    private mutating func adopt(_ found: TransferState) throws {
        state = found
        guard found.id == id, found.phase == .loading || found.phase == .following else {
            throw Ended(isOpened: found.id == id && found.phase == .serving && cursor.isCopied)
        }
        cursor = try TransferCursor(decoding: found.cursor)
    }

    /// The target has been opened or abandoned.
    package struct Ended: Error {
        package var isOpened: Bool
    }

    /// Lets the target serve. The sources must be fenced, and the target must have caught up since.
    mutating func open(_ extras: TransferExtras?) throws {
        for _ in 0..<100 {
            do { try apply(.open(extras)) } catch let ended as Ended {
                if ended.isOpened { return }
                throw ended
            }
        }
        throw TransferFailure(
            "the target's clock is behind the timestamps of the records that it has copied")
    }

    /// The source's floors, as far as the target has come.
    static func point(of page: TransferPage, at leg: TransferCursor.Leg) -> RestoreCommand.Point {
        let floor = max(leg.floor, min(page.floor, leg.revision))
        return RestoreCommand.Point(
            revision: leg.revision,
            compactRevision: max(floor, min(page.point.compactRevision, leg.revision)),
            historyFloor: floor,
            skippedRevisions: SkippedRevisions(
                page.point.skippedRevisions.gaps.filter { $0.resumed <= leg.revision })
                ?? .none)
    }
}
