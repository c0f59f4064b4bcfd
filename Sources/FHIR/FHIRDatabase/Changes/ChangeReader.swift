import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Tells a follower how its selection of one partition's resources has changed (docs/decisions/0062-change-reader.md).
///
/// Invariants:
/// 1. A copy of the selection at a span's start, with the span's changes applied, is the selection at its end.
/// 2. Content is returned only if the caller may also see it now. Whatever hides it is a change in a later span.
/// 3. A removal names only a resource that the caller could see, and looks the same for every cause.
/// 4. If an erasure has left too little to keep the others, the read fails.
package struct ChangeReader: Sendable {
    package struct Change: Sendable {
        package let position: VersionPosition
        package let timestamp: HybridTimestamp
        /// The stored version. For a removal it is a deletion, whatever has happened.
        package let version: RecordVersion
        /// As the caller may see it now; nil for a removal.
        package let resource: Resource?
        /// For the audit log: the content, or the last that was selected.
        package let tree: JSONObject?

        package var key: Bytes { version.key }
    }

    package struct Page: Sendable {
        package var changes: [Change] = []
        /// It is in the span of the changes.
        package var next: ChangePlace
        package var isAtEnd = false
        /// The place has passed writes other than those of cursors.
        package var hasSkipped = false
    }

    /// A resource that may have changed for the follower, with the verdicts so far.
    private struct Candidate: Sendable {
        let key: Bytes
        let position: VersionPosition
        let timestamp: HybridTimestamp
        /// The version that is selected at the span's end, and how it is shown then.
        var present: (stored: Resource, shown: Resource)?
        var needsSending = false
        /// The version at the span's start, until it has been judged.
        var earlier: Resource?
        /// What is left of erased versions.
        var remains: [Resource] = []
        /// One of those may have been selected, and nothing tells whether the caller could see it.
        var isUntraceable = false
        /// The follower may have this version.
        var seen: Resource?
        /// The caller could see this version, which may have matched through a link that has been erased since.
        var unmatched: Resource?

        var isSettled: Bool { needsSending || seen != nil && present == nil }
    }

    /// The versions of one resource within a span that a net reader examines.
    private static let versionsMax: Int = 100
    private static let examinedMin: Int = 200
    private static let bytesMax: Int = 4 << 20

    let selection: ChangeSelection
    let partition: Partition
    private let base: String
    private let audience: (@Sendable () throws -> ViewPolicy.Audience)?
    /// It returns at most one change of a resource for each span.
    package var isNet = false
    /// Otherwise a new span asks the other partitions and the registry only if a selected type has been written.
    package var looksElsewhere = true
    /// What is known so far of the span that is being read.
    var span = ChangePlace.Relinked()

    /// - Parameter audience: for a partition that the server reads on a caller's behalf. Each view needs its own.
    package init(
        _ selection: ChangeSelection, in partition: Partition, base: String,
        audience: (@Sendable () throws -> ViewPolicy.Audience)? = nil
    ) {
        (self.selection, self.partition) = (selection, partition)
        (self.base, self.audience) = (base, audience)
    }

    /// The next changes, at a bounded cost. There may be none although the end has not been reached.
    ///
    /// - Throws: `noLongerKept` if the history that it needs is gone, erased or too long.
    package func read(from start: ChangePlace, limit: Int) async throws(FHIRFailure) -> Page {
        do {
            var (place, hasSkipped): (ChangePlace, Bool) = (start, false)
            if let after = start.after {
                do {
                    let page: Page = try await read(from: start, to: after, limit: limit)
                    guard page.isAtEnd, !start.isLast else { return page }
                    (place, hasSkipped) = (page.next, true)
                } catch {
                    // A restore or a move may have taken the span's end away.
                    let failure = FHIRFailure(wrapping: error)
                    guard !start.isLast, failure.kind == .noLongerKept, failure.code != .deleted
                    else {
                        throw error
                    }
                }
            }
            let (begun, hasWrites): (ChangePlace, Bool) = try await begin(place)
            var page: Page =
                if let after = begun.after, hasWrites {
                    try await read(from: begun, to: after, limit: limit)
                } else { finished(begun) }
            page.hasSkipped = hasSkipped || hasWrites
            return page
        } catch {
            throw FHIRFailure(wrapping: error)
        }
    }

    private func finished(_ span: ChangePlace) -> Page {
        var place: ChangePlace = span
        if !span.isLast, let after = span.after, let own = after.revisions[partition.number] {
            (place.before, place.after, place.relinked) = (after, nil, nil)
            place.position = .first(of: own.next)
        }
        return Page(next: place, isAtEnd: true)
    }

    /// The states in which a follower may have started.
    func starts(at before: ChangePoint) -> [ChangePoint] {
        let mayBeSkewed: Bool = before.time != nil && RemoteRegistry(partition.db) != nil
        return [before] + (mayBeSkewed ? [before.allowingSkew] : [])
    }

    /// Fails now if a later read of a net reader would, because of an erasure.
    func checkErasures(from start: ChangePlace) async throws {
        guard let after: ChangePoint = start.after else { return }
        let first: Revision? = try await judge(at: after) { judge in
            let view: SearchView = judge.view
            return try selection.types.contains { view.isConfined($0) || view.screensByPatient($0) }
                ? start.before.cut(of: partition.number, view.reader).revision : nil
        }
        guard let first else { return }
        var page = Page(next: start)
        page.next.relinked?.keys = []
        let erased: Set<Bytes> = try await keys(after: first, through: after) { _ in
            false
        } where: { _, _, _ in
            false
        }
        page.next.relinked?.written = erased
        while !erased.isEmpty, !page.isAtEnd {
            page = try await read(from: page.next, limit: Self.examinedMin)
        }
    }

    private func read(from start: ChangePlace, to after: ChangePoint, limit: Int) async throws
        -> Page
    {
        var (place, reader): (ChangePlace, ChangeReader) = (start, self)
        // Otherwise the writes need not wait for the links of other partitions.
        if place.relinked == nil,
            selection.listed != nil || selection.types.contains(where: RecordTypes.isLinked)
        {
            place.relinked = try await relinked(between: place.before, and: after)
        }
        reader.span = place.relinked ?? span
        return try await reader.readWithinSpan(from: place, to: after, limit: limit)
    }

    private func readWithinSpan(from start: ChangePlace, to after: ChangePoint, limit: Int)
        async throws -> Page
    {
        var place: ChangePlace = start
        let starts: [ChangePoint] = starts(at: start.before)
        if !place.isRelinking {
            let (written, next): ([Candidate], VersionPosition) = try await judge(at: after) {
                try self.written(from: start, limit: limit, $0)
            }
            place.position = next
            let changes: [Change] = try await settle(written, against: starts)
            guard changes.isEmpty, place.isRelinking else { return page(changes, place, limit) }
        }
        if place.relinked == nil {
            place.relinked = try await relinked(between: place.before, and: after)
        }
        guard let relinked = place.relinked,
            place.position.subRevision - ChangePlace.firstRelinked < relinked.keys.count
        else { return finished(place) }
        let (unwritten, next): ([Candidate], VersionPosition) = try await judge(at: after) {
            [place] in try self.unwritten(relinked, from: place, limit: limit, $0)
        }
        place.position = next
        let states: [ChangePoint] = starts + relinked.interim.map { ChangePoint(time: $0) }
        return page(try await settle(unwritten, against: states), place, limit)
    }

    private func page(_ changes: [Change], _ place: ChangePlace, _ limit: Int) -> Page {
        var page = Page(changes: Array(changes.prefix(limit)), next: place)
        if changes.count > limit { page.next.position = changes[limit].position }
        return page
    }

    /// Runs `body` in a view of the caller's, in which that state is the present. Recovery holds apply only at the real
    /// present, which is nil.
    func judge<Value: Sendable>(
        at point: ChangePoint?, isBefore: Bool = false,
        _ body: @escaping @Sendable (ChangeJudge) throws -> Value
    ) async throws(FHIRFailure) -> Value {
        var (replica, options) = (partition, ViewOptions(base: base, isLinearizable: false))
        replica.snapshot = point?.snapshot ?? PartitionSnapshot()
        if let point {
            replica.db = partition.db.passingHolds
            if partition.db.clusterLevel >= .six {
                options.registryState = point.ofRegistry
            } else if !partition.isWholeBase {
                (replica.snapshot.isHistorical, replica.snapshot.isPast) = (false, true)
            }
        }
        return try await ViewRunner(replica).run(options) { view in
            if let audience { view.narrow(to: try audience()) }
            return try body(
                ChangeJudge(
                    selection, span.records(at: point, isBefore: isBefore), isBefore: isBefore,
                    in: view))
        }.value
    }

    /// Judges the span's writes by the links at its end.
    private func written(from place: ChangePlace, limit: Int, _ judge: ChangeJudge) throws
        -> ([Candidate], next: VersionPosition)
    {
        let (view, reader) = (judge.view, try judge.view.reader)
        let start: RevisionCut = try place.before.cut(of: partition.number, reader)
        let first: VersionPosition =
            place.isLast ? max(place.position, .first(of: start.revision.next)) : place.position
        let types = Set(selection.types)
        var walk = try ChangeWalk(from: first, in: view, writesMax: max(Self.examinedMin, limit)) {
            $0.position.revision > start.revision(of: $0.key)
                && span.written?.contains($0.key) != false
                && ResourceKey($0.key).map { types.contains($0.type) } == true
        }
        var (found, settled): ([Candidate], Int) = ([], 0)
        while let (change, version) = try walk.next() {
            if isNet,
                try reader.history(of: change.key, limit: 1).first?.position != change.position
            {
                continue
            }
            var one = Candidate(
                key: change.key, position: change.position, timestamp: version.timestamp)
            if let stored = try Resource(version: version, in: view),
                let shown = try judge.selected(stored)
            {
                (one.present, one.needsSending) = ((stored, shown), true)
            } else {
                let older: [RecordVersion] = try ChangeWalk.versions(
                    before: change, limit: isNet ? Self.versionsMax : 1, in: view)
                let own: [RecordVersion] = version.isExpunge ? [version] : []
                try recall(&one, own + older, since: start, judge)
            }
            if one.isSettled || one.earlier != nil || !one.remains.isEmpty { found.append(one) }
            settled += one.isSettled ? 1 : 0
            guard settled < limit else { return (found, change.position.successor) }
        }
        let relinking = VersionPosition(
            revision: view.cut.lastRevision, subRevision: ChangePlace.firstRelinked)
        return (found, walk.isAtEnd ? relinking : walk.position)
    }

    /// Looks for a version that the follower may have, of a resource that is not selected any more.
    private func recall(
        _ one: inout Candidate, _ versions: [RecordVersion], since start: RevisionCut,
        _ judge: ChangeJudge
    ) throws {
        let (reader, known) = (try judge.view.reader, start.revision(of: one.key))
        var all: [RecordVersion] = versions
        if isNet, versions.last.map({ $0.modRevision > known }) == true {
            all += try reader.history(of: one.key, limit: 1, before: known.next)
        }
        for version in all where one.seen == nil {
            let isInSpan: Bool = version.modRevision > known
            // Without a net reader, an erasure has been reported as a change of its own.
            let isErased: Bool =
                version.isExpunge && isInSpan && (isNet || version.position == one.position)
            if isErased || version.content?.matchesChecksum == false {
                one.remains += try ErasureNote.remains(of: version, in: reader)
                try judgeRemains(of: &one, judge)
            } else if !isInSpan {
                one.earlier = try Resource(version: version, in: judge.view)
            } else if let stored = try Resource(version: version, in: judge.view) {
                one.seen = try judge.selected(stored)
            }
            guard isInSpan else { return }
        }
    }

    private func judgeRemains(of one: inout Candidate, _ judge: ChangeJudge) throws {
        for remains in one.remains where one.seen == nil {
            let verdict: Bool? = try judge.mayHaveSelected(
                remains, mayHaveMatched: span.orphans.contains(one.key))
            if verdict == true { one.seen = remains }
            if verdict == nil { one.isUntraceable = true }
        }
    }

    /// Judges the next relinked resources by the links at the span's end.
    private func unwritten(
        _ relinked: ChangePlace.Relinked, from place: ChangePlace, limit: Int, _ judge: ChangeJudge
    ) throws -> ([Candidate], next: VersionPosition) {
        let (view, reader) = (judge.view, try judge.view.reader)
        let start: RevisionCut = try place.before.cut(of: partition.number, reader)
        let keys = relinked.keys.dropFirst(
            Int(place.position.subRevision - ChangePlace.firstRelinked))
        let time: UInt64 =
            relinked.time > 0 ? UInt64(relinked.time) : reader.newestTimestamp.microseconds
        var (found, position, bytes): ([Candidate], VersionPosition, Int) = ([], place.position, 0)
        for key in keys.prefix(max(Self.examinedMin, limit)) where bytes < Self.bytesMax {
            defer { position = position.successor }
            guard let version = try reader.history(of: key, limit: 1).first,
                case let isUnwritten = version.modRevision <= start.revision(of: key),
                isUnwritten || relinked.doubtful.contains(key),
                let stored = try Resource(version: version, in: view)
            else { continue }
            var one = Candidate(
                key: key, position: position, timestamp: HybridTimestamp(microseconds: time),
                earlier: stored)
            switch try judge.verdict(on: stored) {
            case .selected(let shown):
                (one.present, one.needsSending) = ((stored, shown), relinked.marked.contains(key))
            case .unmatched: if relinked.doubtful.contains(key) { one.seen = stored }
            case .hidden: break
            }
            if isUnwritten || one.seen != nil { found.append(one) }
            bytes += view.work > view.limits.workMax ? Self.bytesMax : stored.record.value.count
        }
        return (found, position)
    }

    /// Judges the earlier versions in the earlier states, and then the content at the present.
    ///
    /// - Parameter states: the span's start, and then some within it.
    private func settle(_ given: [Candidate], against states: [ChangePoint]) async throws
        -> [Change]
    {
        var all: [Candidate] = given
        for (index, state) in states.enumerated() {
            // Only the follower of a net reader can have a copy from within the span.
            let isOpen: @Sendable (Candidate) -> Bool = {
                !$0.isSettled && (index == 0 || isNet || $0.present != nil)
            }
            guard all.contains(where: isOpen) else { continue }
            all = try await judge(at: state, isBefore: true) { [all] judge in
                try all.map { isOpen($0) ? try compared($0, judge) : $0 }
            }
        }
        guard !all.contains(where: { $0.isUntraceable && !$0.isSettled }) else {
            throw ChangeWalk.untraceable
        }
        let open: [Candidate] = all.filter { $0.isSettled || $0.unmatched != nil }
        guard !open.isEmpty else { return [] }
        return try await judge(at: nil) { judge in
            try open.compactMap { try Self.change($0, judge) }
        }
    }

    private func compared(_ given: Candidate, _ judge: ChangeJudge) throws -> Candidate {
        var one: Candidate = given
        // An erased link may be newer than the follower's copy, so it is a reason to remove, but none not to send.
        judge.view.erased = one.present == nil ? span.erased : [:]
        one.seen = nil
        try judgeRemains(of: &one, judge)
        switch try one.earlier.map({ try judge.verdict(on: $0) }) {
        case .selected(let shown)?: one.seen = shown
        case .unmatched? where one.present == nil && span.orphans.contains(one.key):
            one.seen = one.earlier
        case .unmatched?:
            if one.present == nil, try !judge.interest().guards.isEmpty {
                one.unmatched = one.earlier
            }
        case .hidden?, nil: break
        }
        if let shown = one.present?.shown {
            one.needsSending = one.seen !== shown && one.seen?.tree != shown.tree
        }
        return one
    }

    private static func change(_ one: Candidate, _ judge: ChangeJudge) throws -> Change? {
        if let stored = one.present?.stored {
            return try judge.selected(stored, hasMatched: true).map {
                Change(
                    position: one.position, timestamp: one.timestamp, version: stored.version,
                    resource: $0, tree: $0.tree)
            }
        }
        guard let last = one.seen ?? one.unmatched,
            try one.seen != nil
                || judge.view.hasErasedLink(
                    from: last, under: Set(judge.interest().guards.map(\.keyPrefix)))
        else { return nil }
        let deletion = RecordVersion(
            key: one.key, modRevision: one.position.revision, subRevision: one.position.subRevision,
            timestamp: one.timestamp, kind: .deletion)
        return Change(
            position: one.position, timestamp: one.timestamp, version: deletion, resource: nil,
            tree: last.tree)
    }
}
