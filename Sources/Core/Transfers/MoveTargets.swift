import Primitives
import RecordModel

/// The partitions that one run of a `PartitionMove` fills. Indexes count from 0.
///
/// The first partition's cursor has the progress of the whole move. Each cursor counts its own partition's versions.
struct MoveTargets {
    struct Target {
        let party: any TransferParty
        var state: TransferState
        var point: RestoreCommand.Point
        var versions: UInt64
    }

    let id: String
    private let origin: String
    private let run: UInt64
    private let batchBytes: Int
    /// As this run found them.
    let cursors: [TransferCursor?]
    private(set) var all: [Target]
    /// The first copy: its revision and floor, and where it continues.
    var copy = TransferCursor.Leg(revision: .none, floor: .none, nextKey: [])
    /// The key from which the first copy has not been compared, and the revision up to which the changes have been.
    var verified = TransferCursor.Leg(revision: .none, floor: .none, nextKey: [])

    init(_ parties: [any TransferParty], id: String, origin: String, run: UInt64, batchBytes: Int)
        throws
    {
        (self.id, self.origin, self.run, self.batchBytes) = (id, origin, run, batchBytes)
        let pages = try parties.map { try $0.read(.status) }
        let cursors = try pages.map {
            $0.state.cursor.isEmpty ? nil : try TransferCursor(decoding: $0.state.cursor)
        }
        self.cursors = cursors
        all = pages.indices.map {
            Target(
                party: parties[$0], state: pages[$0].state, point: pages[$0].point,
                versions: cursors[$0]?.rows ?? 0)
        }
    }

    var hasOpened: Bool { all.contains { $0.state.phase == .serving && $0.state.sequence > 0 } }
    var versions: UInt64 { all.reduce(0) { $0 + $1.versions } }
    /// Of the partition that is furthest behind.
    var revision: Revision { all.map(\.point.revision).min() ?? .none }
    /// The pages of the source that are in memory at once.
    var pagesPerRound: Int { min(all.count, 32) }

    private var runPrefix: String { origin + ", run " }

    func checkOrigin(sourceIsFenced: Bool) throws {
        for (target, cursor) in zip(all, cursors)
        where target.state.sequence > 0 || target.point.revision != .initial {
            // It is open, or its cursor names no run.
            let isOffline: Bool =
                (cursor?.origin ?? origin) == origin
                && (sourceIsFenced || target.state.phase == .loading && target.versions == 0)
            guard target.state.id == id, isOffline || cursor?.origin.hasPrefix(runPrefix) == true
            else {
                throw TransferFailure(
                    "the new base is not empty; choose another name"
                        + (sourceIsFenced
                            ? ", after you have deleted it and run this command with --undo" : ""))
            }
        }
    }

    /// Advances every partition's sequence, so that no command of an earlier run can place a key any more.
    mutating func takeOver(from source: TransferPage) throws {
        if let legs = cursors[0]?.legs, legs.count == 2 {
            (copy, verified) = (legs[0], legs[1])
        } else {
            (copy.revision, copy.floor) = (source.revision, source.floor)
            verified.revision = source.revision
            copy.nextKey = firstUncopiedKey
        }
        for index in all.indices { try apply([], to: index) }
    }

    func checkOwned() throws {
        guard try all[0].party.read(.status).state == all[0].state else { throw Self.overtaken(0) }
    }

    /// Stores `copy` and `verified`.
    mutating func save() throws { try apply([], to: 0) }

    /// - Parameter changes: the last page of the source, unless the versions are of the first copy.
    mutating func send(_ versions: [RecordVersion], to index: Int, changes: TransferPage?) throws {
        func point(_ revision: Revision) -> RestoreCommand.Point? {
            changes.map { Transfer.point(of: $0, at: .init(revision: revision, floor: copy.floor)) }
        }
        var (rows, last, expunged) = (Bytes(), Revision.none, Set<Bytes>())
        for version in versions {
            let isErasure = version.isExpunge && changes != nil
            if rows.count >= batchBytes, changes == nil || version.modRevision > last {
                try apply(rows, reaching: point(last), to: index)
                rows = []
            }
            rows += VersionRow.encode(version)
            last = version.modRevision
            guard MovedKey.isCounted(version.key) else { continue }
            all[index].versions += 1
            if isErasure, expunged.insert(version.key).inserted {
                all[index].versions -= min(
                    all[index].versions, try erasable(version.key, in: all[index]))
            }
        }
        let end = changes.flatMap { point($0.through) }
        if !rows.isEmpty || end != nil && end != all[index].point {
            try apply(rows, reaching: end, to: index)
        }
    }

    private func erasable(_ key: Bytes, in target: Target) throws -> UInt64 {
        var count: UInt64 = 0
        try target.party.forEachVersion(
            in: KeyInterval(.key(key)), .init(revision: target.point.revision, floor: copy.floor)
        ) { count += $0.isExpunge ? 0 : 1 }
        return count
    }

    mutating func apply(_ rows: Bytes, reaching end: RestoreCommand.Point? = nil, to index: Int)
        throws
    {
        let target = all[index]
        let cursor = TransferCursor(
            origin: "\(runPrefix)\(run)", legs: [copy, verified], rows: target.versions
        ).encoded
        let point = end ?? (target.state.phase == .following ? target.point : nil)
        let state = try target.party.apply(
            target.state.sequence == 0
                ? .begin(cursor: cursor) : .copy(rows: rows, cursor: cursor, point),
            for: id, after: target.state)
        guard state.sequence == target.state.sequence + 1, state.cursor == cursor else {
            throw Self.overtaken(index)
        }
        (all[index].state, all[index].point) = (state, point ?? target.point)
    }

    /// The partition of each key that has one.
    func holders(of keys: [Bytes]) throws -> [Bytes: Int] {
        var holders: [Bytes: Int] = [:]
        for index in all.indices {
            let rest = keys.filter { holders[$0] == nil }
            for start in stride(from: 0, to: rest.count, by: TransferRead.keysMax) {
                let asked = Array(rest[start...].prefix(TransferRead.keysMax))
                let found = try all[index].party.read(.presence(asked)).content
                for (key, flag) in zip(asked, found) where flag == 1 { holders[key] = index }
            }
        }
        return holders
    }

    /// A search reads the few records that still await indexing.
    func areIndexed() throws -> Bool {
        try all.allSatisfy {
            let page = try $0.party.read(.unindexed)
            return page.nextKey == nil && page.count < TransferRead.keysMax
        }
    }

    mutating func open(_ extras: TransferExtras) throws {
        for index in all.indices.reversed() {
            for _ in 0..<100 where all[index].state.phase != .serving {
                all[index].state = try all[index].party.apply(
                    .open(extras), for: id, after: all[index].state)
            }
            guard all[index].state.phase == .serving, all[index].state.id == id else {
                throw TransferFailure(
                    "the clock of partition \(index + 1) is behind the timestamps of its records; run this command again"
                )
            }
        }
    }

    private static func overtaken(_ index: Int) -> TransferFailure {
        TransferFailure(
            "another command has changed partition \(index + 1); unless that one is still moving the base, run this command again"
        )
    }
}
