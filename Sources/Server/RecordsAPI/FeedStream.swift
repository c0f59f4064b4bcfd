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

/// One call of `spine.v1.Records/Feed`. It has one turn at a time: a piece of changes is read from disk
/// and written; then comes the next, unless the client has not taken what was written, or nothing is left
/// to tell. What ends those two waits begins a turn again. So a feed holds one piece and what the RPC layer
/// lets wait, however far behind its client is.
///
/// Invariant: at most one thread is between the beginning and the end of a turn, and only it writes and
/// moves `State.read`.
final class FeedStream: RPCStreamHandler, ChangeObserver {
    private enum Phase {
        case waitingForRequest
        /// Somebody has the turn.
        case busy
        /// The client has to take what was written.
        case blocked
        /// All is told.
        case asleep
        case ended
    }

    private struct State {
        var phase = Phase.waitingForRequest
        /// What is read next. Its range is the client's.
        var read: ChangeRead?
        /// Authorized for that range.
        var context: RequestContext?
        /// Something was written since the last progress message was due.
        var hasSpoken = false
        /// A progress message was due while somebody had the turn, who is to write it.
        var owesProgress = false
        /// Progress messages that were due while no leader was known, one after another.
        var leaderlessCount = 0
        var progress: RepeatedTask?
    }

    private let store: any Store
    private let context: RequestContext
    private let writer: RPCStreamWriter
    private let eventLoop: any EventLoop
    private let state = Mutex(State())

    init(
        store: any Store, context: RequestContext, writer: RPCStreamWriter, eventLoop: any EventLoop
    ) {
        self.store = store
        self.context = context
        self.writer = writer
        self.eventLoop = eventLoop
    }

    // MARK: What the client does, on the event loop

    func received(message: ByteBuffer) {
        do throws(EtcdError) {
            try begin(MessageLimits.etcd(store.limits).decode(message))
        } catch {
            end(error)
        }
    }

    private func begin(_ request: Spine_V1_FeedRequest) throws(EtcdError) {
        guard !request.byPosition, request.position.isEmpty else {
            throw .precondition(
                "keyspace \(context.keyspace) is not sharded: follow it by revision")
        }
        let newest = store.watchableRevision(of: context.located) ?? .initial
        let read = try ChangeRead(request, newest: newest)
        let interval = TimeAmount.seconds(try request.progressInterval())
        let authorized = try store.authorize(reading: [read.range], context)
        let isFirst = state.withLock { state in
            guard state.phase == .waitingForRequest else { return false }
            state.phase = .busy
            (state.read, state.context) = (read, authorized)
            return true
        }
        guard isFirst else {
            throw .malformed("a feed accepts only one request; open another stream")
        }
        guard store.add(observer: self, context) else { throw .stopped }
        // From here on it is ended when that changes.
        guard store.isTrusted(context.located) else { throw .untrusted }
        let progress = eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) {
            [weak self] _ in self?.progressIsDue()
        }
        let isOpen = state.withLock { state in
            state.progress = progress
            return state.phase != .ended
        }
        if !isOpen { progress.cancel() }
        // Says where it begins, so that who loses the call can go on.
        write(Spine_V1_FeedResponse([], next: read.from))
        guard newest == .initial, read.isClientPosition, context.located.isPlaced else {
            return goOn()
        }
        // The position may be from a deleted keyspace of this name, and no write may come to wake the feed.
        store.read(.feed, authorized) { [self] result in
            do throws(RecordReadFailure) {
                if case .success(let reader) = result { _ = try reader.changes(read) }
            } catch {
                if case .refused(let refusal) = error, case .compacted = refusal {
                    return end(EtcdError(following: refusal, from: read.from.revision))
                }
                // Any other failure is reported by the read that follows the first write.
            }
            goOn()
        }
    }

    func receivedHalfClose() {
        if state.withLock({ $0.phase == .waitingForRequest }) {
            end(.malformed("a feed needs a request"))
        }
    }

    func becameWritable() { takeTurn(from: .blocked) }

    func cancelled() { close() }

    // MARK: What the node does, on any thread

    func applied() { takeTurn(from: .asleep) }

    func ended(_ error: NodeError) { end(EtcdError(error)) }

    private func end(_ error: EtcdError) {
        writer.finish(RPCStatus(error))
        close()
    }

    private func close() {
        let progress = state.withLock { state in
            state.phase = .ended
            defer { state.progress = nil }
            return state.progress
        }
        progress?.cancel()
        store.remove(observer: self, context)
    }

    // MARK: Turns

    private func takeTurn(from phase: Phase) {
        let isMine = state.withLock { state in
            guard state.phase == phase else { return false }
            state.phase = .busy
            return true
        }
        if isMine { goOn() }
    }

    /// Of who has the turn. A wait is entered first and its reason looked at again after that: what ends
    /// it in between is not missed.
    private func goOn() {
        let (turn, owesProgress) = state.withLock { state in
            guard state.phase == .busy else { return (nil as ChangeRead?, false) }
            defer { state.owesProgress = false }
            return (state.read, state.owesProgress)
        }
        guard let read = turn else { return }
        if owesProgress { write(Spine_V1_FeedResponse([], next: read.from)) }
        if !writer.isWritable {
            rest(.blocked)
            if writer.isWritable { takeTurn(from: .blocked) }
            return
        }
        func hasNews() -> Bool {
            (store.watchableRevision(of: context.located) ?? .none) >= read.from.revision
        }
        guard hasNews() else {
            rest(.asleep)
            if hasNews() { takeTurn(from: .asleep) }
            return
        }
        store.read(.feed, state.withLock(\.context) ?? context) { [self] result in
            switch result {
            case .success(let reader):
                do throws(RecordReadFailure) {
                    tell(try reader.changes(read), read)
                    goOn()
                } catch {
                    if case .refused(let refusal) = error {
                        end(EtcdError(following: refusal, from: read.from.revision))
                    } else {
                        end(EtcdError(store.failed(error, of: reader)))
                    }
                }
            case .failure(let error): end(EtcdError(error))
            }
        }
    }

    private func rest(_ phase: Phase) {
        state.withLock { state in
            if state.phase == .busy { state.phase = phase }
        }
    }

    private func tell(_ page: ChangePage, _ read: ChangeRead) {
        state.withLock { state in
            state.read?.from = page.next
            state.read?.isClientPosition = false
            if !page.changes.isEmpty { state.hasSpoken = true }
        }
        if !page.changes.isEmpty { write(Spine_V1_FeedResponse(page.changes, next: page.next)) }
    }

    private func progressIsDue() {
        // The changes now go to the transfer's target.
        if store.isFenced(context.located), state.withLock({ $0.phase == .asleep }) {
            return end(.closed)
        }
        // Cut off from the others, this node would say for ever that nothing has changed.
        let isLed = store.status(of: context.located)?.leader != nil
        let isCutOff = state.withLock { state in
            state.leaderlessCount = isLed ? 0 : state.leaderlessCount + 1
            return state.leaderlessCount > 1
        }
        if isCutOff { return end(.noLeader) }
        let next: VersionPosition? = state.withLock { state in
            defer { state.hasSpoken = false }
            guard !state.hasSpoken else { return nil }
            guard state.phase == .asleep else {
                state.owesProgress = state.phase == .busy
                return nil
            }
            state.phase = .busy
            return state.read?.from
        }
        guard let next else { return }
        write(Spine_V1_FeedResponse([], next: next))
        goOn()
    }

    private func write(_ response: Spine_V1_FeedResponse) {
        do {
            let bytes: [UInt8] = try response.serializedBytes()
            writer.write(ByteBuffer(bytes: bytes))
        } catch {
            end(.storage("a change cannot be encoded"))
        }
    }
}

extension RecordsService {
    var feed: RPCMethod {
        .bidirectional { [store] context, writer in
            do throws(EtcdError) {
                return FeedStream(
                    store: store, context: try context.request(), writer: writer,
                    eventLoop: context.eventLoop)
            } catch {
                return RefusedStream(error, writer)
            }
        }
    }
}
