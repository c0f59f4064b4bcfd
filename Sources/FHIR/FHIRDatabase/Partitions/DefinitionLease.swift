import AccessModel
import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// Keeps a member's copy of a partitioned base's definitions.
///
/// A copy is used for one lease after the first partition has confirmed it, and a write of a definition waits for one
/// lease before it is acknowledged. While the first partition does not respond, the last copy stays in use.
final class DefinitionLease: Sendable {
    /// Put after an `$expunge` of a definition, which need not show in the change log.
    static let changeKey = Bytes("$definitions".utf8)
    /// How long requests wait for a confirmation before they take the last copy.
    private static let patience: Duration = .seconds(2)
    private static let retryInterval: Duration = .milliseconds(50)

    private struct State {
        var copy: SharedDefinitions?
        var compiled = LoadedDefinitions()
        var revision = Revision.none
        /// When the last successful refresh began.
        var confirmedAt: ContinuousClock.Instant?
        var isRefreshing = false
        /// When the first of an unbroken series of attempts began, none of which has succeeded.
        var tryingSince: ContinuousClock.Instant?
        /// Of the last refresh, when it ended.
        var failure: (cause: FHIRFailure, at: ContinuousClock.Instant)?
    }

    let lease: Duration
    private let state = Mutex(State())

    init(lease: Duration) { self.lease = lease }

    /// nil if the lease has ended. It is renewed in time while it is being used.
    func leased(_ db: Database) -> SharedDefinitions? {
        let (copy, confirmedAt) = state.withLock { ($0.copy, $0.confirmedAt) }
        guard let age = confirmedAt.map({ ContinuousClock.now - $0 }), age < lease else {
            return nil
        }
        if age > lease / 2 { refresh(db) }
        return copy
    }

    /// The copy, however old. Starts a refresh if it is older than `ageMax`.
    func latest(_ db: Database, ageMax: Duration) -> SharedDefinitions? {
        let (copy, confirmedAt) = state.withLock { ($0.copy, $0.confirmedAt) }
        if confirmedAt.map({ .now > $0 + ageMax }) ?? true { refresh(db) }
        return copy
    }

    func current(_ db: Database) async throws(FHIRFailure) -> SharedDefinitions {
        if let copy = leased(db) { return copy }
        let start = ContinuousClock.now
        repeat {
            let known = state.withLock { $0 }
            if let copy = known.copy, let time = known.confirmedAt, start - time <= lease {
                return copy
            }
            refresh(db)
            // Only an outage excuses the last copy. Another failure means that the definitions have changed.
            let isOutage: Bool =
                known.failure.map { [.unavailable, .outcomeUnknown].contains($0.cause.kind) }
                ?? true
            if isOutage, let copy = known.copy, let since = state.withLock(\.tryingSince),
                .now - since > Self.patience
            {
                return copy
            }
            if known.copy == nil || !isOutage, let failure = known.failure, failure.at > start {
                throw failure.cause
            }
        } while (try? await Task.sleep(for: .milliseconds(1))) != nil
        throw FHIRFailure(.unavailable(reason: "the request was cancelled"))
    }

    /// The compiled profiles and terminology of a copy.
    func compiled(_ copy: SharedDefinitions) -> LoadedDefinitions {
        state.withLock { $0.copy === copy ? $0.compiled : LoadedDefinitions() }
    }

    private func refresh(_ requester: Database) {
        let start = ContinuousClock.now
        let known: State? = state.withLock { state in
            let pause: Duration? = state.failure.map { start - $0.at }
            guard !state.isRefreshing, pause ?? Self.retryInterval >= Self.retryInterval else {
                return nil
            }
            state.isRefreshing = true
            if pause ?? Self.patience >= Self.patience { state.tryingSince = start }
            return state
        }
        guard let known else { return }
        let db = requester.asServer(.definitions)
        Task.detached { [self] in
            var next = known
            do {
                let listing = try await db.call(
                    DefinitionsCall(since: known.revision), in: PartitionLayout.first)
                if let records = listing.records {
                    next.copy = try await Self.load(
                        records, listing, replacing: known.copy, db)
                    next.compiled = LoadedDefinitions()
                }
                (next.revision, next.confirmedAt) = (listing.revision, start)
                (next.failure, next.tryingSince) = (nil, nil)
            } catch {
                next.failure = (FHIRFailure(wrapping: error), .now)
            }
            next.isRefreshing = false
            state.withLock { [next] in $0 = next }
        }
    }

    private static func load(
        _ records: [String: Revision], _ listing: DefinitionsCall.Reply,
        replacing old: SharedDefinitions?, _ db: Database
    ) async throws -> SharedDefinitions {
        var (versions, wanted): ([RecordVersion], [Lookup]) = ([], [])
        for (name, revision) in records {
            let key = Bytes(name.utf8)
            if let known = old?.versions[key], known.modRevision == revision {
                versions.append(known)
            } else {
                wanted.append(.record(key))
            }
        }
        if listing.uniqueSince != nil { wanted.append(.record(UniqueParameters.markerKey)) }
        while !wanted.isEmpty {
            let replies = try await db.call(
                LookupCall(lookups: wanted, revision: listing.revision), in: PartitionLayout.first
            ).replies
            versions += replies.flatMap(\.versions)
            wanted.removeFirst(replies.count)
        }
        return try SharedDefinitions(versions, uniqueSince: listing.uniqueSince, replacing: old)
    }
}

/// Lists the definitions, unless none has changed since a revision.
struct DefinitionsCall: PartitionCall {
    struct Reply: WireValue {
        var revision: Revision
        /// The revision of each key.
        var records: [String: Revision]?
        var uniqueSince: Revision?
    }

    static let kind = PartitionCallKind.definitions
    private static let prefixes: [Bytes] =
        SharedDefinitions.types.map { Bytes("\($0)/".utf8) } + [BasePatients.key]

    var since: Revision

    func run(on partition: Partition) async throws -> Reply {
        try await partition.withReader(whileClosed: true) { given in
            // A write of a definition outlasts the leases from when it is applied.
            let reader = given.latest
            var reply = Reply(revision: reader.revision)
            if try reader.isUnchanged(
                Self.prefixes + [DefinitionLease.changeKey, UniqueParameters.markerKey],
                after: since, through: reader.revision)
            {
                return (reply, 0)
            }
            var records: [String: Revision] = [:]
            for prefix in Self.prefixes {
                try reader.forEachRecord(in: .prefix(prefix)) {
                    records[String(decoding: $0.key, as: UTF8.self)] = $0.modRevision
                    return true
                }
            }
            (reply.records, reply.uniqueSince) = (
                records,
                try reader.record(UniqueParameters.markerKey).map(UniqueParameters.since(marker:))
            )
            return (reply, 0)
        }
    }
}

extension DefinitionsCall {
    func write(to wire: inout ByteWriter) { wire.put(since) }

    init(from wire: inout ByteReader) throws {
        self.init(since: try wire.take())
    }
}

extension DefinitionsCall.Reply {
    func write(to wire: inout ByteWriter) { wire.put(revision, records, uniqueSince) }

    init(from wire: inout ByteReader) throws {
        self.init(
            revision: try wire.take(), records: try wire.takeOptional(),
            uniqueSince: try wire.takeOptional())
    }
}
