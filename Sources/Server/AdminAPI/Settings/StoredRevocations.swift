import AccessControl
import Cryptography
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading
import WireProtocol

/// The revocations that any member has seen (docs/formats/system-records.md).
///
/// Every member reads them from keyspace `system`. Backups lack that keyspace, so the leader of the prescriptions' base keeps a copy
/// there. A record's key is its hash, so both places simply get the records of the other.
package struct StoredRevocations: Sendable {
    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    /// At the limit, new revocations stay in each member's memory, and `save` fails.
    private static let bytesMax = 64 << 20
    private static let revocationsPerRecord = 4_096
    /// Put with each record in `system`, so that a member sees a change with one lookup.
    private static let changedKey = Bytes("revoked-changed".utf8)
    /// A client may have deleted the copy.
    private static let copyCheckInterval: Duration = .seconds(600)

    /// The records of one keyspace, as of the last read.
    private struct Records {
        let keyspace: KeyspaceID
        var revisions: [Bytes: Revision] = [:]
        /// The sizes of those that the server has written and can decode.
        var sound: [Bytes: Int] = [:]
        var unsound: [Bytes] { revisions.keys.filter { sound[$0] == nil } }
    }

    private let store: any Store
    private var system = Records(keyspace: .system)
    private var seen: (revision: Revision?, marks: [Revision?])?
    private var copied:
        (keyspace: KeyspaceID, count: Int, at: ContinuousClock.Instant, revision: Revision?)?
    private var unsaved: Set<Revocation> = []
    package private(set) var ledger = RevocationLedger()

    /// - Parameter store: without access control.
    package init(store: any Store) { self.store = store }

    /// False before the first read, and after a restore until the backup's copy has been read.
    package var isComplete: Bool { seen.map { $0.marks[1] == nil } ?? false }

    /// Reads this member's replica of `system`.
    ///
    /// - Returns: whether anything has changed.
    package mutating func read() async throws -> Bool {
        let revision = store.revision(of: .system)
        guard seen == nil || seen?.revision != revision else { return false }
        let marks: [Revision?] = try await store.reading(.probe(linearizable: false), .system) {
            reader in
            try [Self.changedKey, ClusterSettings.revocationsAwaitedKey].map {
                try reader.record($0)?.modRevision
            }
        }
        let isChanged = marks != seen?.marks
        if isChanged {
            let (records, found) = try await refreshed(system)
            (ledger, unsaved) = try await offload { [ledger, unsaved] in
                var (ledger, unsaved) = (ledger, unsaved)
                for each in found.joined() {
                    ledger.add(each)
                    unsaved.remove(each)
                }
                return (ledger, unsaved)
            }
            system = records
        }
        seen = (revision, marks)
        return isChanged
    }

    /// The ledger has their revocations at once, and `save` stores them.
    package mutating func learn(from lists: [AuthorityRevocations]) async throws {
        (ledger, unsaved) = try await offload { [ledger, unsaved] in
            var ledger = ledger
            let news = try ledger.learn(from: lists)
            return (ledger, unsaved.union(news))
        }
    }

    /// - Parameter base: the one that has the prescriptions.
    package mutating func save(withCopyIn base: KeyspaceID) async throws {
        // A copy that fails must not keep revocations from the other members, nor the reverse.
        var failure: (any Error)?
        do { try await saveNews() } catch { failure = error }
        try await exchange(with: store.shards(of: base)?.groups.first ?? base)
        if let failure { throw failure }
        if let key = system.unsound.first { throw Self.failure(key, in: .system) }
    }

    private mutating func saveNews() async throws {
        // After a restore, the backup's copy has most of what seems new.
        guard isComplete, !unsaved.isEmpty else { return }
        var free = Self.bytesMax - system.sound.values.reduce(0, +)
        let full = Failure(description: "the stored revocations have reached their limit of 64 MiB")
        guard free > 0 else { throw full }
        let values = try await offload { [unsaved] in
            Revocation.encode(unsaved, eachWith: Self.revocationsPerRecord)
        }
        for value in values {
            guard free > 0 else { throw full }
            try await put(value, in: system)
            free -= value.count
        }
        unsaved = []
    }

    private mutating func exchange(with group: KeyspaceID) async throws {
        let isLeader = store.status(of: group)?.ledTerm != nil
        if !isLeader || copied?.keyspace != group { copied = nil }
        // Any replica ends the wait after a restore.
        guard isLeader || !isComplete && store.location(of: group) == .here else { return }
        let revision = store.revision(of: group)
        // A restore or a first load needs a keyspace that has never been written, and that has no prescriptions.
        if isComplete, !group.isShard, revision == .initial { return }
        if isComplete, let copied, copied.count == system.sound.count,
            copied.revision == revision || .now < copied.at + Self.copyCheckInterval
        {
            return
        }
        let context = RequestContext.system.with(group)
        let isClosed = try await store.reading(.probe(linearizable: false), context) {
            $0.restoreProgress.isClosed
        }
        guard !isClosed else { return }
        // Without earlier revisions: a restore may have replaced the keyspace.
        let copy = try await refreshed(Records(keyspace: group)).records
        for key in copy.sound.keys where system.sound[key] == nil {
            try await transfer(key, from: copy, to: system)
        }
        if !isComplete {
            let awaited = DeleteRangeRequest(range: .key(ClusterSettings.revocationsAwaitedKey))
            _ = try await store.write(TxnRequest(success: [.deleteRange(awaited)]), .system)
        }
        let missing = system.sound.keys.filter { copy.sound[$0] == nil }
        guard isLeader else { return }
        for key in missing { try await transfer(key, from: system, to: copy) }
        let foreign = copy.unsound.first { system.sound[$0] == nil }
        copied = (group, system.sound.count, .now, store.revision(of: group))
        if let foreign { throw Self.failure(foreign, in: group) }
    }

    private static func failure(_ key: Bytes, in keyspace: KeyspaceID) -> Failure {
        let name = String(decoding: key, as: UTF8.self).debugDescription
        return Failure(
            description:
                "the record \(name) in keyspace \(keyspace) is ignored, because it is damaged or a client wrote it"
        )
    }

    private func transfer(_ key: Bytes, from source: Records, to target: Records) async throws {
        let context = RequestContext.system.with(source.keyspace)
        let record = try await store.reading(.probe(linearizable: false), context) {
            try $0.record(key)
        }
        guard let record, record.modRevision == source.revisions[key] else {
            throw Failure(description: "a record changed in keyspace \(source.keyspace)")
        }
        try await put(record.value, in: target)
    }

    /// It does nothing if another member was first.
    private func put(_ value: Bytes, in target: Records) async throws {
        let key = try Revocation.key(of: value)
        guard target.sound[key] == nil else { return }
        var puts = [PutRequest(key: key, value: value)]
        if target.keyspace == .system { puts.append(PutRequest(key: Self.changedKey, value: [])) }
        let unchanged = Compare(
            range: .key(key), relation: .equal, target: .modRevision(target.revisions[key] ?? .none)
        )
        _ = try await store.write(
            TxnRequest(compares: [unchanged], success: puts.map { .put($0) }), to: target.keyspace,
            .system)
    }

    /// - Returns: also the content of the sound records that are new.
    private func refreshed(_ known: Records) async throws -> (
        records: Records, new: [[Revocation]]
    ) {
        let origin = HTTPRequestOrigin(peer: nil, requestID: nil)
        let (revisions, changed) = try await store.scan(
            known.keyspace, mode: .serializable, for: origin
        ) {
            reader throws(RecordReadFailure) -> ([Bytes: Revision], [Record]) in
            var (revisions, changed) = ([Bytes: Revision](), [Record]())
            try reader.forEachRecord(in: .prefix(Revocation.keyPrefix)) {
                revisions[$0.key] = $0.modRevision
                if known.revisions[$0.key] != $0.modRevision { changed.append($0) }
                return true
            }
            // A client with the right to write the base must not be able to revoke a prescriber.
            var own: [Record] = []
            for record in changed
            where try reader.history(of: record.key, limit: 1).first?.actor == nil {
                own.append(record)
            }
            return (revisions, own)
        }.get()
        return try await offload {
            var records = Records(keyspace: known.keyspace, revisions: revisions)
            records.sound = known.sound.filter { known.revisions[$0.key] == revisions[$0.key] }
            var new: [[Revocation]] = []
            for record in changed {
                guard let found = Revocation.decode(key: record.key, value: record.value) else {
                    continue
                }
                records.sound[record.key] = record.value.count
                if known.keyspace == .system { new.append(found) }
            }
            return (records, new)
        }
    }
}
