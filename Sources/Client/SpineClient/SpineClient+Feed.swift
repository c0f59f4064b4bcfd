import struct Foundation.Data
import Primitives
import WireProtocol

/// What one revision made of a key.
public struct SpineChange: Hashable, Sendable {
    public var key: [UInt8]
    public var version: SpineVersion
    /// Who wrote the version; nil if no authenticated user did.
    public var actor: String?
    /// The version is a deletion that erased the key's earlier versions. Erase your copies of them too.
    public var isExpunge = false
    /// Set if a recovery has replayed the version from the archive.
    public var original: Original?
    /// The transaction that wrote the version.
    public var transaction: WriteTransaction?

    /// Group changes by it to apply each transaction whole. A single put or deletion is a transaction too.
    public struct WriteTransaction: Hashable, Sendable {
        /// 32 hexadecimal digits, equal for all its changes in every shard.
        public var id: String
        /// The number of its changes in the whole keyspace, if it wrote to several shards. Where it is nil, the changes
        /// have one revision, and come in one batch unless a split has parted their keys since.
        public var changeCount: Int?

        init?(_ wire: Spine_V1_WriteTransaction) {
            guard !wire.id.isEmpty else { return nil }
            id = Hex.encode(wire.id)
            changeCount = wire.changes > 0 ? Int(clamping: wire.changes) : nil
        }
    }

    /// The write that a replayed version repeats.
    public struct Original: Hashable, Sendable {
        public var revision: Int64
        /// Since 1970.
        public var microseconds: UInt64

        init?(_ wire: Spine_V1_OriginalWrite) {
            guard wire.revision != 0 else { return nil }
            (revision, microseconds) = (wire.revision, wire.timestampUs)
        }
    }
}

/// Changes of whole revisions, in order. None while nothing changes: then only `throughRevision` rises.
public struct SpineChanges: Hashable, Sendable {
    /// All changes up to this revision have been given. To go on later, follow from the next one.
    public var throughRevision: Int64
    public var changes: [SpineChange]
    /// Of a feed across shards, where `throughRevision` is 0. To go on later, follow after it.
    public var position: [UInt8] = []
}

/// Where a feed of a sharded keyspace begins.
public enum SpineFeedStart: Hashable, Sendable {
    case now
    /// With the first change ever made, which the keyspace must still have.
    case beginning
    /// The `position` of an earlier feed of the same keys. It stays valid when shards split or merge.
    case after([UInt8])
}

extension SpineClient {
    /// Every change from a revision on, each once and in order, until the caller stops. When a node
    /// fails the feed goes on at the next one, where it stood.
    ///
    /// Ends in an error with `isRevisionUnavailable` when changes that are still to come have been
    /// compacted: query for what there is, and follow from its revision on; and in `damaged` at a record that is
    /// not what its writer gave: followed again, it is told by another endpoint. Other errors come when no endpoint
    /// has answered for `Settings.timeout`.
    ///
    /// - Parameters:
    ///   - revision: the first revision whose changes are given; nil: what comes from now on.
    public func changes(
        of keys: KeySelection = .all, from revision: Int64?, parts: SpineRecordParts = .everything
    ) -> SpineFeed {
        var request = Spine_V1_FeedRequest()
        request.fromRevision = revision ?? 0
        request.key = Data(keys.key)
        request.rangeEnd = Data(keys.rangeEnd)
        request.parts = Spine_V1_RecordParts(parts)
        return SpineFeed(client: self, request: request)
    }

    /// As `changes(of:from:parts:)`, across the shards of a sharded keyspace. Each change comes once, and the changes of
    /// one partition come in order.
    public func changesAcrossShards(
        of keys: KeySelection = .all, from start: SpineFeedStart,
        parts: SpineRecordParts = .everything
    ) -> SpineFeed {
        var request = changes(of: keys, from: start == .beginning ? 1 : nil, parts: parts).request
        request.byPosition = true
        if case .after(let position) = start {
            // An empty position must fail like any other invalid one, and not mean "now".
            request.position = Data(position.isEmpty ? [0] : position)
        }
        return SpineFeed(client: self, request: request)
    }
}

/// See `SpineClient.changes`. Each iteration follows anew.
public struct SpineFeed: AsyncSequence, Sendable {
    public typealias Element = SpineChanges
    public typealias Failure = SpineError

    let client: SpineClient
    let request: Spine_V1_FeedRequest

    public func makeAsyncIterator() -> Iterator { Iterator(client: client, request: request) }

    public struct Iterator: AsyncIteratorProtocol {
        public typealias Element = SpineChanges
        public typealias Failure = SpineError

        private var stream: ResumingStream<Spine_V1_FeedResponse>
        private var request: Spine_V1_FeedRequest
        /// Of revisions that have not come to their end.
        private var unfinished: [SpineChange] = []
        /// Of the stream that they are from.
        private var opening = 0

        init(client: SpineClient, request: Spine_V1_FeedRequest) {
            stream = ResumingStream(client, MethodPath.Records.feed, metadata: client.metadata)
            self.request = request
        }

        public mutating func next() async throws(SpineError) -> SpineChanges? {
            while true {
                let message = try await stream.next(request)
                // They come again from the beginning of their revision.
                if stream.openings != opening { (unfinished, opening) = ([], stream.openings) }
                do throws(SpineError) {
                    for change in message.changes { unfinished.append(try SpineChange(change)) }
                } catch {
                    // Whoever asks again is told them from the beginning, by another endpoint.
                    stream.leave()
                    throw error
                }
                if request.byPosition {
                    guard !message.position.isEmpty else {
                        throw SpineError(
                            code: .refused,
                            message: "the server cannot follow a keyspace across shards")
                    }
                    request.position = message.position
                    defer { unfinished = [] }
                    return SpineChanges(
                        throughRevision: 0, changes: unfinished, position: [UInt8](message.position)
                    )
                }
                request.fromRevision = message.throughRevision + 1
                let end = unfinished.firstIndex { $0.modRevision > message.throughRevision }
                let finished = unfinished[..<(end ?? unfinished.count)]
                if finished.isEmpty, !message.changes.isEmpty { continue }
                defer { unfinished.removeFirst(finished.count) }
                return SpineChanges(
                    throughRevision: message.throughRevision, changes: Array(finished))
            }
        }
    }
}

extension SpineChange {
    fileprivate init(_ wire: Spine_V1_Change) throws(SpineError) {
        key = [UInt8](wire.key)
        actor = wire.actor.isEmpty ? nil : wire.actor
        original = Original(wire.original)
        transaction = WriteTransaction(wire.transaction)
        switch wire.change {
        case .record(let record): version = .put(try SpineRecord(record, asked: wire.key))
        case .deletion(let deletion):
            version = .deletion(modRevision: deletion.modRevision)
            isExpunge = deletion.expunged
        case nil:
            throw SpineError(
                code: .protocolViolation,
                message: "the server sent an unknown kind of change; upgrade this client")
        }
    }

    var modRevision: Int64 {
        switch version {
        case .put(let record): record.modRevision
        case .deletion(let revision): revision
        }
    }
}
