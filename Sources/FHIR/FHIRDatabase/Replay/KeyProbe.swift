import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Asks what has become of some archived changes of one key.
package struct KeyProbe: Sendable {
    package struct State: Sendable {
        enum Match: Int, WireValue {
            case differs
            case content
            /// It is that version, or a replay or revert has brought it back.
            case version
        }

        /// The modRevision of the live record; `none` if there is no record.
        package var revision = Revision.none
        var hasVersions = false
        /// How the newest version compares with `replaced`.
        var match = Match.differs
        /// The probed changes that nothing has undone: as they were first written, and as replays.
        var present: [Authorship.Origin] = []
        var replayed: [Authorship.Origin] = []
        // These three concern the time after the first probed change.
        var hasLaterReplay = false
        var hasLaterWrite = false
        var isErased = false
        /// The first probed change would be in the part of the history that is compacted.
        var isCompacted = false
        /// For a key without versions here: the partitions that may have it.
        var elsewhere: [Int] = []
        var partition = PartitionLayout.first
        var historyFloor = Revision.none
    }

    package internal(set) var key: Bytes
    /// Ascending; at least one.
    var origins: [Authorship.Origin]
    /// The version that the first change replaced, and whether a revert made that change.
    var replaced: RecordVersion?
    var isRevert: Bool
    /// A resource's terms follow from its value, and from the method that wrote it.
    var ignoresTerms: Bool

    /// A probe that has the change itself as `replaced` asks only whether the key already had the change's result.
    private var asksForResult: Bool { replaced.map(Authorship.Origin.init) == origins[0] }

    /// Walks the key's history back to the first probed change.
    package func state(in reader: RecordReader, _ attacks: [ReplayOptions.Attack])
        throws(RecordReadFailure) -> State
    {
        let (first, wanted) = (origins[0], Set(origins))
        let (isSkipped, previous) = (
            reader.hasSkipped(first.revision), replaced.map(Authorship.Origin.init)
        )
        var next = try reader.history(of: key, limit: 1).first
        var state = State(
            revision: next?.content?.modRevision ?? .none, hasVersions: next != nil,
            match: match(next))
        state.historyFloor = reader.historyFloor
        state.isCompacted = !isSkipped && first.revision <= reader.historyFloor
        if asksForResult {
            state.match = try matchBeforeLaterWrites(next, in: reader, attacks)
            return state
        }
        // While it is set, versions have been undone until one has its content.
        var undoing: RecordVersion?
        while let version = next {
            let (own, authorship) = (Authorship.Origin(version), version.authorship)
            if own.revision < first.revision, own < first { break }
            if version.isExpunge, authorship.origin ?? own > first { state.isErased = true }
            if let later = undoing, isSame(later, version) { undoing = nil }
            if undoing == nil {
                if wanted.contains(own) { state.present.append(own) }
                switch authorship.kind {
                case .replay(let stated, _):
                    let origin = resolved(stated)
                    if wanted.contains(origin) { state.replayed.append(origin) }
                    if origin > first { state.hasLaterReplay = true }
                    // A key's changes are replayed in order, so the older versions have nothing to add.
                    if origin < first, isSkipped || origin == previous && !isRevert { return state }
                case .revert: undoing = version
                case .direct where attacks.contains { $0.includes(authorship.author, own.time) }:
                    undoing = version
                case .direct: if own > first { state.hasLaterWrite = true }
                }
            }
            next = try reader.history(of: key, limit: 1, before: version.modRevision).first
        }
        return state
    }

    /// Passes over later replays and clients' writes, so that a repeated replay decides as the first one did.
    private func matchBeforeLaterWrites(
        _ newest: RecordVersion?, in reader: RecordReader, _ attacks: [ReplayOptions.Attack]
    ) throws(RecordReadFailure) -> State.Match {
        var next: RecordVersion? = newest
        while let version = next, isLater(version, attacks) {
            next = try reader.history(of: key, limit: 1, before: version.modRevision).first
            // Compaction has removed its predecessor.
            if next == nil, version.content?.version != 1 { return .differs }
        }
        return match(next)
    }

    private func isLater(_ version: RecordVersion, _ attacks: [ReplayOptions.Attack]) -> Bool {
        let (own, authorship) = (Authorship.Origin(version), version.authorship)
        switch authorship.kind {
        case .replay(let stated, _): return resolved(stated) > origins[0]
        case .revert: return false
        case .direct:
            return own > origins[0]
                && !attacks.contains { $0.includes(authorship.author, own.time) }
        }
    }

    /// The replay of a transaction across groups may name only its time, which no other version of the key has.
    private func resolved(_ origin: Authorship.Origin) -> Authorship.Origin {
        guard origin.revision == .none else { return origin }
        return (origins + [replaced].compactMap { $0.map(Authorship.Origin.init) }).first {
            $0.time == origin.time
        } ?? origin
    }

    private func match(_ newest: RecordVersion?) -> State.Match {
        let origin = replaced.map(Authorship.Origin.init)
        // A record ends with its lease, whose keys are not replayed.
        guard
            isSame(newest, replaced) || newest?.content == nil && replaced?.content?.lease != 0
                || isCopied(newest)
        else { return .differs }
        guard let newest else { return .content }
        let isKnown: Bool =
            newest.authorship.kind == .revert
            || origin != nil
                && [Authorship.Origin(newest), newest.authorship.origin.map(resolved)].contains(
                    origin)
        return isKnown ? .version : .content
    }

    /// Whether `replaced` is a revert's copy of a resource, in which references to the resource's own transaction have
    /// their version's number.
    private func isCopied(_ version: RecordVersion?) -> Bool {
        guard ignoresTerms, let version, let value = version.content?.value,
            ReferenceResolver.mayHaveOwnVersion(value), var tree = version.parsedContent
        else { return false }
        let revision: Revision =
            version.authorship.origin.map(resolved)?.revision ?? version.modRevision
        ReferenceResolver.fillOwnVersion(&tree, "\(revision)")
        return JSONValue.object(tree).serialized() == replaced?.content?.value
    }

    private func isSame(_ a: RecordVersion?, _ b: RecordVersion?) -> Bool {
        let (a, b) = (a?.content, b?.content)
        return a?.value == b?.value && a?.contentType == b?.contentType
            && (ignoresTerms || a?.terms == b?.terms)
    }
}

extension ReplayOptions.Attack {
    fileprivate func includes(_ writer: String?, _ time: UTCTime) -> Bool {
        (author == nil || author == writer) && from <= time && time <= to
    }
}
