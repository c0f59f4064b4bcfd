import AccessModel
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// A page of the history of one partition.
struct HistoryCall: PagedCall {
    struct Reply: WireValue, PagedReply, HoldsRecords {
        var page = PartitionPage<RecordVersion>()
        var revision: Revision
        var total = 0
        var hasWithheld = false

        var bytesRead: Int { page.items.reduce(0) { $0 + $1.bytes } }
        /// A history has a lead only if that has all its versions.
        var partitions: [Int] { [] }
        var snapshot: PartitionSnapshot { PartitionSnapshot() }

        /// Without a moment, positions alone keep the pages apart, and outlast a compaction.
        func pin(_ partition: Int, in snapshot: inout PartitionSnapshot) {
            if snapshot.moments != nil { snapshot.revisions[partition] = revision }
        }

        mutating func add(_ other: Reply) { total += other.total }
    }

    static let kind = PartitionCallKind.history

    var type: String?
    var id: String?
    var query: [QueryItem]
    var before: VersionPosition?
    /// 0 only counts.
    var count: Int
    var bytesMax: Int
    /// The revision of the page before. Only a plain base sets it, so it is not sent.
    var shown: Revision?

    func part(for partition: Int, from cursor: Search.Cursor, isLead: Bool, isFirst: Bool) -> Self {
        var one = self
        if case .after(let position) = cursor { one.before = position }
        return one
    }

    func run(on partition: Partition) async throws(FHIRFailure) -> Reply {
        let filter = try HistoryFilter(query, zone: partition.db.settings.zone)
        return try await partition.withView(for: id == nil ? .search : .read) { view in
            // The pages before this one have versions that a restore has undone.
            if let shown { try view.reader.refuseSkipped(shown) }
            if let before, try view.reader.skippedRevisions.resumption(startingAt: before) != nil {
                try view.reader.refuseSkipped(before.revision)
            }
            var (reply, bytes) = (Reply(revision: view.revision), 0)
            // The whole page is charged once it is returned.
            var gathered: [Resource.Charge?] = []
            defer { withExtendedLifetime(gathered) {} }
            let stoppedAt = try History(partition.db).forEachVersion(
                type, id, filter, before: before, in: view
            ) {
                version in
                if count > 0 {
                    guard reply.total < count, bytes < bytesMax else {
                        reply.page.next = reply.page.items.last?.cursor
                        return false
                    }
                    let (size, place) = (
                        version.content?.value.count ?? 0,
                        version.position(from: partition.number)
                    )
                    reply.page.items.append(
                        .init(
                            value: version, order: place.bytes(descending: true), bytes: size,
                            cursor: .after(version.position)))
                    bytes += size
                    gathered.append(try view.memory?.hold(3 * size))
                }
                reply.total += 1
                return true
            }
            reply.hasWithheld = view.holdReads?.hasWithheld == true
            guard let stoppedAt else { return reply }
            guard count > 0 else {
                throw FHIRFailure(
                    .invalidRequest, .tooCostly, "There are too many versions to count. Add _since")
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
    func write(to wire: inout ByteWriter) {
        wire.put(page, revision, total)
        if hasWithheld { wire.put(true) }
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            page: try wire.take(), revision: try wire.take(), total: try wire.take(),
            hasWithheld: try wire.remaining > 0 && Bool(from: &wire))
    }
}
