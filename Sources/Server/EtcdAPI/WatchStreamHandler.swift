import AccessModel
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// One `Watch` call: hands what its client asks to the watching thread, in order, and takes no more
/// than so many requests before they are answered. Called on the connection's event loop; the methods
/// of `WatchSubscriber` by the watching thread.
final class WatchStreamHandler: RPCStreamHandler, WatchSubscriber {
    private let cluster: ClusterID
    private let member: NodeID
    /// Of a request.
    private let limits: MessageLimits
    private let writer: RPCStreamWriter
    private let eventLoop: any EventLoop
    private let state = Mutex(State())

    private var session: (any WatchSession)? { state.withLock(\.session) }

    private struct State {
        /// Set by `init`, before the connection calls the handler.
        var session: (any WatchSession)?
        /// Requests handed over and not answered.
        var waiting = 0
        /// Changed on the event loop only, together with the connection's own state: otherwise a
        /// resumption could overtake the pause that it ends.
        var isPaused = false
        /// The event loop will look whether to resume.
        var isLooking = false
    }

    /// - Parameter needsLeader: the client asked to be told when there is no leader (metadata `hasleader`).
    init(
        store: any Store, context: RequestContext, needsLeader: Bool, limits: MessageLimits,
        writer: RPCStreamWriter, eventLoop: any EventLoop
    ) {
        cluster = store.cluster
        member = store.member
        self.limits = limits
        self.writer = writer
        self.eventLoop = eventLoop
        let session = store.watch(self, needsLeader: needsLeader, context)
        state.withLock { $0.session = session }
    }

    func received(message: ByteBuffer) {
        let wire: Etcdserverpb_WatchRequest
        do throws(EtcdError) {
            wire = try limits.decode(message, failure: EtcdError.undecodableInStream)
        } catch {
            writer.finish(RPCStatus(error))
            return cancelled()
        }
        guard let request = WatchStreamRequest(wire) else { return }
        let mustPause = state.withLock { state in
            state.waiting += 1
            guard !state.isPaused,
                state.waiting >= RequestLimits.watchRequests || !writer.isWritable
            else { return false }
            state.isPaused = true
            return true
        }
        if mustPause { writer.pauseReading() }
        session?.send(request)
    }

    /// The client has no more to ask; its watchers stay (etcd `recvLoop`).
    func receivedHalfClose() {}

    func cancelled() { session?.close() }

    func becameWritable() {
        session?.becameWritable()
        resumeIfPossible()
    }

    var isWritable: Bool { writer.isWritable }

    func deliver(_ effect: WatchEffect, term: Term) {
        let encoder = WatchResponseEncoder(
            cluster: cluster.rawValue, member: member.rawValue, term: term.rawValue)
        var bytes: Int = 0
        if case .events(let delivery) = effect {
            for event in delivery.events {
                bytes += event.key.count + (event.record?.value.count ?? 0)
                if delivery.withPrevious { bytes += event.previous?.value.count ?? 0 }
            }
        }
        writer.write(about: bytes) { encoder.encode(effect) }
    }

    func deny(_ watch: Int64?, _ denial: AccessDenial, revision: Revision, term: Term) {
        let encoder = WatchResponseEncoder(
            cluster: cluster.rawValue, member: member.rawValue, term: term.rawValue)
        writer.write(encoder.encode(Etcdserverpb_WatchResponse(denied: watch, denial), revision))
    }

    func requestHandled() {
        let mustLook = state.withLock { state in
            state.waiting -= 1
            guard state.isPaused, !state.isLooking, state.waiting <= RequestLimits.watchRequests / 2
            else { return false }
            state.isLooking = true
            return true
        }
        if mustLook { eventLoop.execute { self.resumeIfPossible() } }
    }

    func ended(_ error: NodeError) { writer.finish(RPCStatus(EtcdError(error))) }

    private func resumeIfPossible() {
        let mustResume = state.withLock { state in
            state.isLooking = false
            guard state.isPaused, state.waiting <= RequestLimits.watchRequests / 2,
                writer.isWritable
            else { return false }
            state.isPaused = false
            return true
        }
        if mustResume { writer.resumeReading() }
    }
}
