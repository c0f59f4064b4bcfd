import Primitives
import RecordModel

/// Distributes the versions of a FHIR base over the partitions of another (docs/formats/transfer.md).
///
/// The source is fenced throughout, so every run reads the same rows and places them alike. Each target's cursor
/// names the last row that it has, so the move may crash, or run twice at once.
package struct PartitionMove {
    /// Takes all versions of a key, and a way to read those of another. Returns the numbers of the targets, from 1.
    package typealias Place = ([RecordVersion], (Bytes) throws -> [RecordVersion]) throws -> [Int]

    private struct Target {
        var party: any TransferParty
        var state: TransferState
        /// It includes `rows`.
        var cursor: TransferCursor
        var rows: Bytes = []
    }

    private let source: any TransferParty
    private let parties: [any TransferParty]
    private let id, origin: String
    private let place: Place
    private let batchBytes: Int
    private var targets: [Target] = []

    package init(
        _ source: any TransferParty, named name: String, into base: String,
        _ targets: [any TransferParty], batchBytes: Int = 1 << 20, place: @escaping Place
    ) {
        (self.source, parties, self.place, self.batchBytes) = (source, targets, place, batchBytes)
        (id, origin) = (Self.id(base), "keyspace \(name)")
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
    }

    /// - Parameter progress: takes the versions copied so far.
    /// - Returns: the number of versions, without the server's own records.
    package mutating func run(progress: (UInt64) -> Void) throws -> UInt64 {
        let last = try begin()
        let loading = targets.filter { $0.state.phase == .loading }.map {
            $0.cursor.legs[0].nextKey ?? []
        }
        if let start = loading.min(by: { $0.lexicographicallyPrecedes($1) }) {
            let source = source
            try Self.forEachKey(in: KeyInterval(lower: start, upper: nil), of: source, last) {
                versions in
                let numbers = try place(versions) { key in
                    var found: [RecordVersion] = []
                    try Self.forEachKey(in: KeyInterval(.key(key)), of: source, last) { found = $0 }
                    return found
                }
                for number in numbers { try add(versions, to: number - 1, progress) }
            }
        }
        for index in targets.indices where targets[index].state.phase == .loading {
            try flush(index, reaching: last.point)
        }
        let expected = try Self.digest(of: [source], last)
        // An open partition shows that an earlier run has compared them.
        guard
            try targets.contains(where: { $0.state.phase == .serving })
                || Self.digest(of: parties, last) == expected
        else {
            throw TransferFailure(
                "the records of the two bases differ; delete the new one, and run this command with --undo"
            )
        }
        var extras = TransferExtras()
        let metadata = try TransferExtras(decoding: last.content[...]).metadata
        (extras.metadata.retention, extras.metadata.holds) = (metadata.retention, metadata.holds)
        // The first partition has the definitions that writes need, so it opens last.
        for index in targets.indices.reversed() where targets[index].state.phase != .serving {
            try apply(.open(extras), to: index)
        }
        return expected.count
    }

    /// Closes the source and then the targets. The fence may need an approval, and closed targets would stall the
    /// archive until somebody gives it.
    ///
    /// - Returns: the source's final state, with its extras.
    private mutating func begin() throws -> TransferPage {
        var state = try Self.checked(source.read(.status).state, id)
        let first = TransferCursor(
            origin: origin, legs: [.init(revision: .none, floor: .none, nextKey: [])])
        targets = try parties.map { party in
            let found = try party.read(.status)
            let cursor =
                found.state.cursor.isEmpty
                ? first : try TransferCursor(decoding: found.state.cursor)
            let isResumed: Bool =
                found.state.id == id && cursor.origin == origin
                && (state.phase == .fenced || found.state.phase == .loading && cursor.rows == 0)
            guard isResumed || found.state.sequence == 0 && found.revision == .initial else {
                throw TransferFailure(
                    "the new base is not empty; choose another name"
                        + (state.phase == .fenced
                            ? ", after you have deleted it and run this command with --undo" : ""))
            }
            return Target(party: party, state: found.state, cursor: cursor)
        }
        while state.phase != .fenced {
            state = try Self.checked(source.apply(.fence, for: id, after: state), id)
        }
        for index in targets.indices where targets[index].state.sequence == 0 {
            try apply(.begin(cursor: first.encoded), to: index)
        }
        return try source.read(.extras)
    }

    private mutating func add(
        _ versions: [RecordVersion], to index: Int, _ progress: (UInt64) -> Void
    ) throws {
        for version in versions {
            let (leg, position) = (
                targets[index].cursor.legs[0],
                VersionPosition(revision: version.modRevision, subRevision: version.subRevision)
            )
            if let key = leg.nextKey, let after = leg.nextAfter,
                version.key == key ? position <= after : version.key.lexicographicallyPrecedes(key)
            {
                continue
            }
            targets[index].rows += VersionRow.encode(version)
            targets[index].cursor.rows += 1
            targets[index].cursor.legs[0].nextKey = version.key
            targets[index].cursor.legs[0].nextAfter = position
            guard targets[index].rows.count >= batchBytes else { continue }
            try flush(index, reaching: nil)
            progress(targets.reduce(0) { $0 + $1.cursor.rows })
        }
    }

    private mutating func flush(_ index: Int, reaching point: RestoreCommand.Point?) throws {
        try apply(
            .copy(rows: targets[index].rows, cursor: targets[index].cursor.encoded, point),
            to: index)
        targets[index].rows = []
    }

    private mutating func apply(_ step: TransferCommand.Step, to index: Int) throws {
        let target = targets[index]
        let state = try target.party.apply(step, for: id, after: target.state)
        guard state.sequence == target.state.sequence + 1,
            state.phase == .serving || state.cursor == target.cursor.encoded
        else {
            throw TransferFailure(
                "partition \(index + 1) did not take a step, because another command is moving the base or its clock is behind; run this command again"
            )
        }
        targets[index].state = state
    }

    private static func forEachKey(
        in keys: KeyInterval, of party: any TransferParty, _ last: TransferPage,
        _ body: ([RecordVersion]) throws -> Void
    ) throws {
        var versions: [RecordVersion] = []
        try forEachPage(.rows, in: keys, of: party, last) { page in
            for version in try VersionRow.decodeAll(page.content) {
                if let first = versions.first, first.key != version.key {
                    try body(versions)
                    versions = []
                }
                // A delivery position is saved every second, and only the last counts.
                if version.key.starts(with: "$subscription/".utf8) {
                    versions = version.kind == .deletion ? [] : [version]
                } else {
                    versions.append(version)
                }
            }
        }
        if !versions.isEmpty { try body(versions) }
    }

    /// Without the keys that start with `$`, some of which are dropped or go to every partition.
    private static func digest(of parties: [any TransferParty], _ last: TransferPage) throws -> (
        count: UInt64, digest: LogicalDigest
    ) {
        var (count, digest) = (UInt64(0), LogicalDigest())
        for keys in [
            KeyInterval(lower: [], upper: Bytes("$".utf8)),
            KeyInterval(lower: Bytes("%".utf8), upper: nil),
        ] {
            for party in parties {
                try forEachPage(.digest, in: keys, of: party, last) {
                    count += $0.count
                    digest.add($0.digest)
                }
            }
        }
        return (count, digest)
    }

    private static func forEachPage(
        _ form: TransferRead.Form, in keys: KeyInterval, of party: any TransferParty,
        _ last: TransferPage, _ body: (TransferPage) throws -> Void
    ) throws {
        var (next, after): (Bytes?, VersionPosition?) = (keys.lower, nil)
        while let lower = next {
            let page = try party.read(
                .versions(
                    KeyInterval(lower: lower, upper: keys.upper), after: after,
                    through: last.revision, floor: last.floor, form))
            try body(page)
            (next, after) = (page.nextKey, page.nextAfter)
        }
    }
}
