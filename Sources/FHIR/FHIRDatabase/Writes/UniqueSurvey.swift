import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import ResourceLimits
import Synchronization

/// Compares the stored resources of a large type with each other, before a parameter becomes unique.
///
/// It reads them in pages, and has the index confirm each one whose value seems to repeat. It then does the same for each
/// resource that has changed since its first page. So of any two with one value, one is confirmed while both have it.
final class UniqueSurvey: Sendable {
    /// Resources that one view confirms.
    private static let suspectsMax: Int = 100
    /// A set takes up to this for each number while it grows.
    private static let digestBytes: Int = 32

    /// By type and code: each partition's revision up to which there is no duplicate. A repeated write continues there.
    private let surveyed = Mutex<[[String]: [Int: Revision]]>([:])

    /// - Parameter confirm: throws if one of the resources shares a value with another.
    /// - Returns: a guard that no resource of the type has been written since.
    func run(
        _ unique: UniqueParameter, _ definition: JSONObject, in db: Database,
        confirm: ([Bytes]) async throws(FHIRFailure) -> Void
    ) async throws(FHIRFailure) -> WriteGuard {
        guard db.hasWholeViews || db.clusterLevel >= .six else {
            throw FHIRFailure(
                .brokenRule, .notSupported,
                "A unique parameter over this many resources of a partitioned base needs cluster level 6 (spinectl upgrade status)"
            )
        }
        let first = UniqueValuesCall(
            definition: JSONValue.object(definition).serialized(), type: unique.type)
        var revisions: [Int: Revision] =
            surveyed.withLock { $0[[unique.type, unique.code]] } ?? [:]
        var calls: [Int: UniqueValuesCall] = [:]
        for partition in db.layout.all {
            calls[partition] = first
            calls[partition]?.since = revisions[partition]
        }
        var seen: Set<Int> = []
        let memory = MemoryReservation(.processing, in: db.settings.memory)
        defer { memory.forceResize(to: 0) }
        while !calls.isEmpty {
            var suspects: [Bytes] = []
            let pages = try await MemoryCharge.scoped { () throws(FHIRFailure) in
                try await db.call(calls)
            }
            for (partition, page) in pages {
                let isOfChanges: Bool = calls[partition]?.since != nil
                if isOfChanges || revisions[partition] == nil {
                    revisions[partition] = page.revision
                }
                for (key, digests) in zip(page.keys, page.digests)
                where digests.count(where: { !seen.insert($0).inserted }) > 0 {
                    suspects.append(key)
                }
                if isOfChanges { suspects += page.keys }
                if !isOfChanges, page.hasMore {
                    calls[partition]?.after = page.keys.last
                } else if !isOfChanges || page.hasMore {
                    calls[partition]?.since = revisions[partition]
                } else {
                    calls[partition] = nil
                }
            }
            guard memory.resize(to: seen.count * Self.digestBytes), !Task.isCancelled else {
                throw FHIRFailure(.unavailable(reason: db.settings.memory.exhaustedMessage))
            }
            for start in stride(from: 0, to: suspects.count, by: Self.suspectsMax) {
                try await confirm(Array(suspects[start...].prefix(Self.suspectsMax)))
            }
        }
        surveyed.withLock { [revisions] in $0[[unique.type, unique.code]] = revisions }
        let any = DerivedGuard(keyPrefix: Bytes("\(unique.type)/".utf8), clauses: [], since: .none)
        let common = WriteGuard(since: .none, criteria: [], derived: [any])
        return db.hasWholeViews
            ? common.moved(to: revisions[PartitionLayout.first] ?? .none)
            : common.spread(over: revisions)
    }
}

/// A page of one partition's resources with the digests of their unique values, or a page of the keys that have changed.
struct UniqueValuesCall: PartitionCall {
    struct Reply: WireValue {
        /// For changes: the last revision that the page covers.
        var revision: Revision
        var keys: [Bytes] = []
        /// For each key. It is empty for changes.
        var digests: [[Int]] = []
        var hasMore = false
    }

    static let kind = PartitionCallKind.uniqueValues
    private static let keysMax: Int = 2_000

    /// The JSON of the SearchParameter.
    var definition: Bytes
    var type: String
    var after: Bytes?
    /// Asks for the changes after this revision.
    var since: Revision?

    func run(on partition: Partition) async throws -> Reply {
        let prefix = Bytes("\(type)/".utf8)
        return try await partition.withReader { reader in
            let reply: Reply =
                try since.map { try changes(under: prefix, after: $0, reader) }
                ?? values(under: prefix, reader)
            return (reply, 0)
        }
    }

    private func values(under prefix: Bytes, _ reader: RecordReader) throws -> Reply {
        let tree: JSONObject = try JSONParser.parse(definition).object ?? JSONObject()
        let defined: [UniqueParameter] = UniqueParameter.added(by: [tree], to: [])
        guard let unique = defined.first(where: { $0.type == type }) else {
            throw FHIRFailure(.fault, .exception, "This member cannot apply the unique parameter")
        }
        var range: KeyRange = .prefix(prefix)
        if let after { range.lower = after + [0] }
        var reply = Reply(
            revision: reader.revision, keys: try reader.keys(in: range, limit: Self.keysMax))
        reply.hasMore = reply.keys.count == Self.keysMax
        reply.digests = try reply.keys.map { key in
            try reader.record(key).flatMap(StoredResource.init).map {
                try unique.digests(in: $0.tree)
            } ?? []
        }
        return reply
    }

    private func changes(under prefix: Bytes, after since: Revision, _ reader: RecordReader) throws
        -> Reply
    {
        guard since.next >= reader.historyFloor else {
            throw FHIRFailure(
                .conflicting, .conflict,
                "The history was compacted while the stored resources were compared. Send the request again"
            )
        }
        var (reply, last) = (Reply(revision: max(since, reader.revision)), since)
        let log = try reader.changeLog(
            in: .first(of: since.next) ..< .first(of: reply.revision.next), descending: false)
        while let change = try log.next() {
            if change.position.revision > last, reply.keys.count >= Self.keysMax {
                (reply.revision, reply.hasMore) = (last, true)
                break
            }
            last = change.position.revision
            if change.key.starts(with: prefix) { reply.keys.append(change.key) }
        }
        return reply
    }
}

extension UniqueValuesCall {
    func write(to wire: inout ByteWriter) { wire.put(definition, type, after, since) }

    init(from wire: inout ByteReader) throws {
        self.init(
            definition: try wire.take(), type: try wire.take(), after: try wire.takeOptional(),
            since: try wire.takeOptional())
    }
}

extension UniqueValuesCall.Reply {
    func write(to wire: inout ByteWriter) { wire.put(revision, keys, digests, hasMore) }

    init(from wire: inout ByteReader) throws {
        self.init(
            revision: try wire.take(), keys: try wire.take(), digests: try wire.take(),
            hasMore: try wire.take())
    }
}
