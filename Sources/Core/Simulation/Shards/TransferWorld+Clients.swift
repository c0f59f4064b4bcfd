import Primitives
import RecordModel
import RecordStore

/// What the clients of a `TransferWorld` have done, and know.
struct TransferWorkload {
    static let partitions = 8

    struct Client {
        var session: LeaseID
        var map: ShardMap
        var sequence: UInt64 = 0
        /// A write whose response was lost.
        var lost: (batch: RecordBatch, answer: BatchAnswer)?
    }

    struct Version: Hashable {
        var revision: Revision
        var value: Bytes?
    }

    var clients: [Client] = []
    /// Of each key, since its last expunge.
    var versions: [Bytes: [Version]] = [:]
    var writes = 0
    var feed = ShardCursor(.init(.everything, revision: .initial))
    var fed: [Bytes: [Version]] = [:]
}

extension TransferWorld {
    private static let term = IndexTerm(name: [1], value: [1])

    func openSessions() throws {
        for id in (1...3).map({ LeaseID($0) }) {
            _ = try groups[1]?.submit(.lease(.openSession(id, seconds: 60))).get()
            workload.clients.append(.init(session: id, map: shardMap))
        }
    }

    /// A mirror's clients try either side that has their session. A replaced shard stays reachable.
    private func group(of key: Bytes, for client: Int) -> TransferGroup? {
        guard isMirror else { return groups[workload.clients[client].map.shard(of: key).number] }
        return groups[UInt32(1 + chance.below(2))].flatMap {
            $0 === groups[1] || $0.replicas[0].revision > .initial ? $0 : nil
        }
    }

    func act() throws {
        let client = chance.below(workload.clients.count)
        if chance.below(4) == 0 { workload.clients[client].map = shardMap }
        let key =
            workload.clients[client].lost?.batch.writes[0].key ?? [
                UInt8(chance.below(TransferWorkload.partitions)), UInt8(chance.below(3)),
            ]
        guard let group = group(of: key, for: client) else { return }
        switch chance.below(20) {
        case 0..<4: if group.isServing { try check(key, in: group) }
        case 4: _ = try group.replicas[1].removeSuperseded()
        case 5 where erasesHistory:
            _ = try group.submit(
                .compact(
                    through: Revision(
                        max(1, group.replicas[0].revision.rawValue - Int64(chance.below(8))))))
        case 6 where erasesHistory && chance.below(3) == 0:
            if case .success(.expunged) = try group.submit(.expunge(key: key)) {
                workload.versions[key] = nil
            }
        case 7, 8: try follow()
        default: try write(key, as: client, in: group)
        }
    }

    private func check(_ key: Bytes, in group: TransferGroup) throws {
        let found = try group.reader(chance.below(2)).record(key).map {
            TransferWorkload.Version(revision: $0.modRevision, value: $0.value)
        }
        let last = workload.versions[key]?.last
        guard found == (last?.value == nil ? nil : last) else {
            throw Violation("a read does not show the last write")
        }
    }

    private func write(_ key: Bytes, as client: Int, in group: TransferGroup) throws {
        var own = workload.clients[client]
        defer { workload.clients[client] = own }
        let batch = own.lost?.batch ?? batch(at: key)
        let token = SessionToken(
            session: own.session, sequence: own.sequence + 1, answeredThrough: own.sequence)
        let answer: BatchAnswer
        switch try group.submit(.write(batch, token)) {
        case .failure(.closed): return
        case .success(.write(let found)): answer = found
        case let other: throw Violation("a write ended in \(other)")
        }
        if let lost = own.lost {
            counts.repeatedTokens += 1
            guard answer == lost.answer else {
                throw Violation("a repeated token got another response")
            }
        } else {
            guard case .written = answer.outcome else {
                throw Violation("a write does not find the last write")
            }
            for write in batch.writes {
                guard workload.versions[write.key]?.last?.revision ?? .none < answer.revision else {
                    throw Violation("a key's revision has fallen")
                }
                var value: Bytes?
                if case .put(let put, _, _) = write.change { value = put }
                workload.versions[write.key, default: []].append(
                    .init(revision: answer.revision, value: value))
            }
        }
        own.lost = chance.below(3) == 0 ? (batch, answer) : nil
        if own.lost == nil { own.sequence += 1 }
    }

    /// One or two keys of a partition, on the condition that they are as last written.
    private func batch(at key: Bytes) -> RecordBatch {
        workload.writes += 1
        let keys = chance.below(3) == 0 ? [key, [key[0], 9]] : [key]
        return RecordBatch(
            keys.map { key in
                let live = workload.versions[key]?.last.flatMap { $0.value == nil ? nil : $0 }
                let put = RecordWrite.Change.put(
                    value: Bytes("\(workload.writes)".utf8), contentType: [], terms: [Self.term])
                return RecordWrite(
                    key: key, change: live != nil && chance.below(5) == 0 ? .delete : put,
                    conditions: [.modRevision(live?.revision ?? .none)])
            })
    }

    /// A feed across the shards, as a member runs it.
    private func follow() throws {
        guard !isMirror, !erasesHistory else { return }
        workload.feed.align(with: shardMap)
        for (index, piece) in workload.feed.pieces.enumerated() {
            guard let group = groups[shardMap.shard(of: piece.keys.lower).number] else { continue }
            let page = try group.reader(0).changes(
                ChangeRead(
                    from: .first(of: piece.revision), range: piece.keys.range, parts: .everything))
            for change in page.changes {
                workload.fed[change.key, default: []].append(Self.version(change))
            }
            workload.feed.pieces[index].revision = page.next.revision
        }
    }

    private static func version(_ change: RecordVersion) -> TransferWorkload.Version {
        guard case .put(let record) = change.kind else {
            return .init(revision: change.modRevision, value: nil)
        }
        return .init(revision: change.modRevision, value: record.value)
    }

    func checkEnd() throws {
        let owners: [(group: TransferGroup?, keys: KeyInterval)] =
            isMirror
            ? [1, 2].map { (groups[$0], .everything) }.filter {
                $0.0?.isServing == true && $0.0?.replicas[0].revision != .initial
            }
            : shardMap.shards.map { (groups[$0.number], $0.keys) }
        guard !isMirror || owners.count == 1 else {
            throw Violation("\(owners.count) sides take writes")
        }
        for (group, keys) in owners {
            guard let group, group.isServing else { throw Violation("a shard stays closed") }
            try group.audit()
            let reader = try group.reader(1)
            var live = 0
            for key in workload.versions.keys.sorted(by: { $0.lexicographicallyPrecedes($1) })
            where keys.contains(key) {
                try check(key, in: group)
                let (wanted, floor) = (
                    workload.versions[key] ?? [],
                    max(
                        reader.historyFloor,
                        shardMap.shard(of: key).floor(of: KeyInterval(.key(key))))
                )
                let history = try reader.history(of: key, limit: .max).filter { !$0.isExpunge }
                    .reversed().map(Self.version)
                guard
                    history.filter({ $0.revision > floor })
                        == wanted.filter({ $0.revision > floor })
                else {
                    throw Violation("a key's history is not what was written")
                }
                if wanted.last?.value != nil { live += 1 }
            }
            guard try reader.range(RangeRequest(range: .everything)).count == live else {
                throw Violation("a shard has keys that it should not")
            }
        }
        try follow()
        guard isMirror || erasesHistory || workload.fed == workload.versions else {
            throw Violation("the feed is not what was written")
        }
    }
}
