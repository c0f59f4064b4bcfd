import Primitives
import RecordModel

/// Distributes the versions of a FHIR base over the partitions of another (docs/formats/transfer.md). All progress is
/// stored in the partitions, so a run may end at any call.
///
/// Invariants:
/// 1. The partition that has a version of a key gets all its later ones.
/// 2. A partition opens only after the source is fenced, and all its versions have been compared.
package struct PartitionMove {
    /// Takes a key and its newest content. Gives a partition's number, and maybe a key whose partition is to be preferred.
    package typealias Place = (Bytes, Record?) -> (partition: Int, beside: Bytes?)

    package enum Event: Hashable, Sendable {
        case copied(versions: UInt64)
        case verifying
        /// The observer should sleep for about 100 ms.
        case awaitingIndex
        /// The source is about to be fenced.
        case closing
        case opened(isIndexed: Bool)
    }

    /// The source is fenced once a catch-up covers no more revisions than this, or no fewer than the one before.
    private static let lagMax: Int64 = 1_000
    /// After so many waits with a fenced source, the partitions open without a complete index.
    private static let fencedWaitsMax = 50
    private static let eventsPerHold = 256

    let source: any TransferParty
    var targets: MoveTargets
    let place: Place
    private let observe: (Event) throws -> Void
    private var events = 0

    /// - Parameter run: random; it tells this run's commands from another's.
    package init(
        _ source: any TransferParty, named name: String, into base: String,
        _ parties: [any TransferParty], run: UInt64, batchBytes: Int = 1 << 20,
        place: @escaping Place, observe: @escaping (Event) throws -> Void
    ) throws {
        (self.source, self.place, self.observe) = (source, place, observe)
        targets = try MoveTargets(
            parties, id: Self.id(base), origin: "keyspace \(name)", run: run, batchBytes: batchBytes
        )
    }

    private static func id(_ base: String) -> String { "to-" + base }

    @discardableResult package static func check(_ source: any TransferParty, into base: String)
        throws -> TransferState
    {
        try checked(source.read(.status).state, id(base))
    }

    private static func checked(_ state: TransferState, _ id: String) throws -> TransferState {
        guard state.phase == .serving || state.phase == .fenced && state.id == id else {
            throw TransferFailure(
                "the old base is \(state.phase) for another transfer (\(state.id))")
        }
        return state
    }

    /// The targets must be gone.
    package static func undo(_ source: any TransferParty, into base: String) throws {
        try check(source, into: base)
        try Mirror.release(source, fencedFor: id(base))
        source.releaseHold(Transfer.holdName(id(base)))
    }

    /// - Parameter accepted: called once the targets are known to be empty, or to be from this source.
    /// - Returns: the number of versions, without the server's own records.
    package mutating func run(accepted: () throws -> Void = {}) throws -> UInt64 {
        let wasFenced = try Self.checked(source.read(.status).state, targets.id).phase == .fenced
        try targets.checkOrigin(sourceIsFenced: wasFenced)
        try accepted()
        if !targets.hasOpened {
            let status = try source.read(.status)
            try targets.takeOver(from: status)
            guard status.floor <= max(targets.copy.floor, .initial) else {
                throw TransferFailure.startAgain("the old base has been compacted during the move")
            }
            try hold()
            try copyVersions()
            try verifyVersions()
            if !wasFenced { try approach() }
            try fence()
            try verifyChanges()
        }
        let last = try source.read(.extras)
        try open(after: last)
        source.releaseHold(Transfer.holdName(targets.id))
        guard wasFenced else { return targets.versions }
        // An open partition has no cursor, so the source is counted.
        return try MovedKey.counted.reduce(0) {
            try $0 + source.digest(of: $1, .init(revision: last.revision, floor: last.floor)).count
        }
    }

    mutating func report(_ event: Event) throws {
        events += 1
        if events.isMultiple(of: Self.eventsPerHold) { try hold() }
        try observe(event)
    }

    private func hold() throws {
        try source.hold(
            Transfer.holdName(targets.id), at: targets.copy.floor, seconds: Transfer.holdSeconds)
    }

    /// Follows the source until the partitions are searchable, and little is left to copy.
    private mutating func approach() throws {
        var previous = Int64.max
        while true {
            let (isIndexed, start) = (try targets.areIndexed(), targets.verified.revision)
            try verifyChanges()
            let lag = targets.verified.revision.rawValue - start.rawValue
            if isIndexed, lag <= Self.lagMax || lag >= previous { return }
            if !isIndexed { try report(.awaitingIndex) }
            previous = lag
        }
    }

    private func fence() throws {
        var state = try Self.checked(source.read(.status).state, targets.id)
        while state.phase != .fenced {
            try observe(.closing)
            // After the source's sequence is read: an undo deletes the targets first, and then advances that sequence.
            try targets.checkOwned()
            state = try Self.checked(
                source.apply(.fence, for: targets.id, after: state), targets.id)
        }
    }

    private mutating func open(after last: TransferPage) throws {
        guard last.state.phase == .fenced,
            targets.hasOpened || last.revision == targets.verified.revision
        else { throw TransferFailure("the old base serves again; run this command again") }
        var isIndexed = try targets.areIndexed()
        for _ in 0..<Self.fencedWaitsMax where !isIndexed && !targets.hasOpened {
            try observe(.awaitingIndex)
            isIndexed = try targets.areIndexed()
        }
        var extras = TransferExtras()
        let metadata = try TransferExtras(decoding: last.content[...]).metadata
        (extras.metadata.retention, extras.metadata.holds) = (metadata.retention, metadata.holds)
        try targets.open(extras)
        try observe(.opened(isIndexed: isIndexed))
    }
}

extension TransferFailure {
    static func startAgain(_ cause: String) -> TransferFailure {
        TransferFailure("\(cause); delete the new base, and run this command with --undo")
    }
}
