import Primitives
import struct Foundation.Data
import RPC
import WireProtocol

/// What became of a key (etcd `Event`).
public enum WatchEvent: Hashable, Sendable {
    /// - Parameter previous: what was there before, where it was asked for.
    case put(KeyValue, previous: KeyValue?)
    case delete(key: [UInt8], revision: Int64, previous: KeyValue?)
}

/// Events of whole revisions, in order.
public struct WatchEvents: Hashable, Sendable {
    /// All events up to this revision have been given. To go on later, watch from the next one.
    public var throughRevision: Int64
    public var events: [WatchEvent]
}

extension SpineClient {
    /// What changes from a revision on, each event once and in order, until the caller stops. When a node
    /// fails, or has lost its leader, the watch goes on at the next one, where it stood. A caller that does
    /// not read holds the server back, and loses nothing.
    ///
    /// Ends in an error with `isRevisionUnavailable` when events that are still to come have been compacted:
    /// get what there is, and watch from the revision after that. Speaks etcd's protocol; against this store
    /// `changes(of:from:parts:)` also tells terms.
    ///
    /// - Parameters:
    ///   - revision: the first revision whose events are given; nil: what comes from now on.
    ///   - returningPrevious: with what each event has replaced.
    public func watch(
        _ keys: KeySelection, from revision: Int64? = nil, returningPrevious: Bool = false
    ) -> SpineWatch {
        var request = Etcdserverpb_WatchCreateRequest()
        request.key = Data(keys.key)
        request.rangeEnd = Data(keys.rangeEnd)
        request.startRevision = revision ?? 0
        request.prevKv = returningPrevious
        request.progressNotify = true
        return SpineWatch(client: self, request: request)
    }

    /// Throws once the keyspace has had no leader for the timeout, and returns when the task is cancelled.
    ///
    /// A member ends a running watch only three election timeouts after it has lost its leader, but it refuses a new
    /// stream at once. A request for progress reads nothing, so it is not audited.
    package func requireLeaderUntilCancelled() async throws(SpineError) {
        var since: ContinuousClock.Instant?
        while (try? await Task.sleep(for: .milliseconds(500))) != nil {
            let asked: ContinuousClock.Instant = .now
            guard let refusal = try await refusalForLackOfLeader() else {
                since = nil
                continue
            }
            let began: ContinuousClock.Instant = since ?? asked
            since = began
            if ContinuousClock.now - began >= timeout { throw refusal }
        }
    }

    /// nil if any endpoint serves watches, or none says that it has no leader.
    private func refusalForLackOfLeader() async throws(SpineError) -> SpineError? {
        var request = Etcdserverpb_WatchRequest()
        request.progressRequest = Etcdserverpb_WatchProgressRequest()
        let message = try encode(request)
        var headers: RPCMetadata = metadata
        headers.add("hasleader", "true")
        var refusal: SpineError?
        let preferred: Int = first
        for offset in endpoints.indices {
            let index: Int = (preferred + offset) % endpoints.count
            do throws(RPCClientError) {
                _ = try await connection(index).stream(
                    MethodPath.Watch.watch, message, metadata: headers, loginTimeout: timeout,
                    firstWithin: .seconds(1))
                return nil
            } catch {
                guard error.status.cause == .noLeader else { continue }
                refusal = SpineError(error, endpoint: endpoints[index], .harmless)
            }
        }
        return refusal
    }
}

/// See `SpineClient.watch`. Each iteration watches anew.
public struct SpineWatch: AsyncSequence, Sendable {
    public typealias Element = WatchEvents
    public typealias Failure = SpineError

    let client: SpineClient
    let request: Etcdserverpb_WatchCreateRequest

    public func makeAsyncIterator() -> Iterator { Iterator(client: client, request: request) }

    public struct Iterator: AsyncIteratorProtocol {
        public typealias Element = WatchEvents
        public typealias Failure = SpineError

        private var stream: ResumingStream<Etcdserverpb_WatchResponse>
        private var request: Etcdserverpb_WatchRequest

        init(client: SpineClient, request: Etcdserverpb_WatchCreateRequest) {
            // A node that is cut off from the others would be silent for ever.
            var metadata = client.metadata
            metadata.add("hasleader", "true")
            stream = ResumingStream(
                client, MethodPath.Watch.watch, metadata: metadata, isAcknowledged: true)
            self.request = Etcdserverpb_WatchRequest()
            self.request.createRequest = request
        }

        public mutating func next() async throws(SpineError) -> WatchEvents? {
            while true {
                let response = try await stream.next(request)
                if response.canceled {
                    let refusal = Self.refusal(response)
                    guard refusal.code == .unavailable else { throw refusal }
                    try await stream.refused(refusal)
                    continue
                }
                let asked = request.createRequest.startRevision
                // Of a watch from now on the server says where that is.
                let isFromNow = response.created && asked == 0
                guard isFromNow || !response.created else { continue }
                let through = response.events.last?.kv.modRevision ?? response.header.revision
                // A notice of progress may be older than what has been asked for.
                guard through >= asked else { continue }
                request.createRequest.startRevision = through + 1
                return WatchEvents(
                    throughRevision: through, events: response.events.map(WatchEvent.init))
            }
        }

        private static func refusal(_ response: Etcdserverpb_WatchResponse) -> SpineError {
            if response.compactRevision > 0 {
                return SpineError(
                    code: .refused,
                    message: "etcdserver: mvcc: required revision has been compacted",
                    grpcStatus: RPCStatusCode.outOfRange.rawValue)
            }
            let reason = response.cancelReason
            let cause = ErrorCause(received: nil, message: reason)
            let isPassing = reason.isEmpty || cause == .noLeader
            var error = SpineError(
                code: isPassing ? .unavailable : .refused,
                message: reason.isEmpty ? "the server has ended the watch" : reason)
            error.cause = cause
            // etcd's WatchResponse has no field for a detail, but a watch needs only one right.
            if cause == .permissionDenied {
                error.detail = "the user needs read permission on the watched keys"
            }
            return error
        }
    }
}

extension WatchEvent {
    fileprivate init(_ wire: Mvccpb_Event) {
        let previous = wire.hasPrevKv ? KeyValue(wire.prevKv) : nil
        self =
            wire.type == .delete
            ? .delete(key: [UInt8](wire.kv.key), revision: wire.kv.modRevision, previous: previous)
            : .put(KeyValue(wire.kv), previous: previous)
    }
}
