import AccessModel
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// A page of the history of a plain base, or of one partition.
struct HistoryCall: PartitionCall {
    struct Reply: WireValue {
        var page = PartitionPage<RecordVersion>()
        var revision: Revision
        var total = 0
    }

    static let kind = PartitionCallKind.history

    var type: String?
    var id: String?
    var query: [QueryItem]
    var before: VersionPosition?
    /// 0 only counts.
    var count: Int
    var bytesMax: Int

    func run(on service: FHIRService) async throws(FHIRFailure) -> Reply {
        let filter = try HistoryFilter(query, zone: service.settings.zone)
        return try await service.withView(for: id == nil ? .search : .read) { view in
            var (reply, bytes) = (Reply(revision: view.revision), 0)
            let stoppedAt = try service.forEachVersion(type, id, filter, before: before, in: view) {
                version in
                if count > 0 {
                    guard reply.total < count, bytes < bytesMax else {
                        reply.page.next = reply.page.items.last?.cursor
                        return false
                    }
                    let (size, place) = (
                        version.content?.value.count ?? 0,
                        version.position(from: service.settings.partition ?? 1)
                    )
                    reply.page.items.append(
                        .init(
                            value: version, order: place.bytes(descending: true), bytes: size,
                            cursor: .after(version.position)))
                    bytes += size
                }
                reply.total += 1
                return true
            }
            guard let stoppedAt else { return reply }
            guard count > 0 else {
                throw FHIRFailure(
                    400, .tooCostly, "There are too many versions to count. Add _since")
            }
            reply.page.next = .after(stoppedAt)
            return reply
        }
    }
}

extension HistoryCall {
    func write(to wire: inout ByteWriter) { wire.put(type, id, query, before, count, bytesMax) }

    init(from wire: inout ByteReader) throws {
        self.init(
            type: try wire.takeOptional(), id: try wire.takeOptional(), query: try wire.take(),
            before: try wire.takeOptional(), count: try wire.take(), bytesMax: try wire.take())
    }
}

extension HistoryCall.Reply {
    func write(to wire: inout ByteWriter) { wire.put(page, revision, total) }

    init(from wire: inout ByteReader) throws {
        self.init(page: try wire.take(), revision: try wire.take(), total: try wire.take())
    }
}

extension FHIRService {
    /// Merges the partitions' histories by timestamp.
    func partitionedHistory(_ asked: HistoryCall, _ path: String, token: String?)
        async throws(FHIRFailure) -> HistoryPage
    {
        let base = try partitioned
        let identity = "\(base.incarnation) \(path)/_history"
        var wanted: [Int: Search.Cursor] = Dictionary(
            uniqueKeysWithValues: base.layout.all.map { ($0, .offset(0)) })
        if let token {
            wanted = try PartitionedPageToken.open(token, for: identity, base.layout).cursors
        } else if let type = asked.type, let id = asked.id {
            wanted = [try await partition(of: KeptResource.key(type, id)): .offset(0)]
        }
        var (merged, total, end) = (
            MergedPage<RecordVersion>(skipping: 0, count: asked.count, bytesMax: asked.bytesMax), 0,
            searchEnd
        )
        repeat {
            let calls: [Int: HistoryCall] = wanted.mapValues { cursor in
                var one = asked
                if case .after(let position) = cursor { one.before = position }
                (one.count, one.bytesMax) = merged.share(among: wanted.count)
                return one
            }
            for (partition, reply) in try await call(calls) {
                merged.add(
                    reply.page, of: partition,
                    from: .after(calls[partition]?.before ?? .first(of: reply.revision.next)))
                total += reply.total
            }
            wanted = merged.advance()
        } while !wanted.isEmpty && ContinuousClock.now < end
        let next = PartitionedPageToken(cursors: merged.cursors)
        return (merged.values, total, next.cursors.isEmpty ? nil : next.text(for: identity))
    }
}
