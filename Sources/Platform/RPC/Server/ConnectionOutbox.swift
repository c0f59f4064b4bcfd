import NIOCore
import ResourceLimits
import Synchronization

/// Takes what any thread wants done on a server connection to its event loop.
///
/// Response messages count towards the memory budget while they wait here. One that does not fit ends its call.
final class ConnectionOutbox: @unchecked Sendable {
    enum Action {
        /// The one message of a unary answer, and status OK.
        case succeed(RPCCallContext, ByteBuffer)
        case write(RPCCallContext, ByteBuffer)
        case finish(RPCCallContext, RPCStatus)
        /// A message of this size did not fit into the memory budget.
        case dropped(RPCCallContext, bytes: Int)
        /// The client does not read: what waits for it is thrown away.
        case overflow(RPCCallContext)
        case becameWritable(RPCCallContext)
        case setReadingPaused(RPCCallContext, Bool)
        /// The answer has ended before the request: tell the client to stop (RFC 9113 §8.1).
        case resetFinished(RPCCallContext)
        case drain
        /// The server has too much waiting, and this client seemed to have stopped reading.
        case makeRoom
        /// The memory budget has evicted the connection's unfinished requests.
        case evictRequests
        /// The memory budget has evicted the connection's unread responses.
        case evictResponses
        /// The reservation covers the message until the connection accounts for it.
        indirect case decompressed(RPCCallContext, Result<ByteBuffer, RPCStatus>, MemoryReservation)

        /// The message that it holds, if that counts towards the memory budget.
        fileprivate var charged: (call: RPCCallContext, bytes: Int)? {
            switch self {
            case .write(let call, let message): (call, message.readableBytes)
            case .succeed(let call, let message)
            where message.readableBytes > ServerConnection.smallResponseBytes:
                (call, message.readableBytes)
            default: nil
            }
        }
    }

    var eventLoop: any EventLoop { queue.eventLoop }
    let peer: SocketAddress?
    let certificateName: String?
    let isInProcess: Bool
    /// Set by the connection while more than its high mark waits to be written.
    let isBlocked = Atomic(false)
    private let lastTakenNanoseconds = Atomic<UInt64>(0)
    /// When the latest byte left while others waited, or the first that waits was written. Set by the
    /// connection, and of use only while something waits.
    var lastTaken: NIODeadline {
        get { .uptimeNanoseconds(lastTakenNanoseconds.load(ordering: .relaxed)) }
        set { lastTakenNanoseconds.store(newValue.uptimeNanoseconds, ordering: .relaxed) }
    }
    /// Event loop only. Set while the connection's handler is in its pipeline, which ends the cycle.
    var connection: ServerConnection?

    private let queue: EventLoopQueue
    /// Actions in the queue: what comes later must not overtake them.
    private let queued = Atomic(0)
    private let queuedBytes = Atomic<Int>(0)
    private let reservation: Mutex<MemoryReservation>
    private let mayRefuse: (bytesAbove: Int, ofOneMessage: Bool)

    init(
        queue: EventLoopQueue, peer: SocketAddress?, certificateName: String? = nil,
        settings: RPCServerSettings = RPCServerSettings()
    ) {
        self.queue = queue
        self.peer = peer
        self.certificateName = certificateName
        isInProcess = settings.isInProcess
        reservation = Mutex(MemoryReservation(.processing, in: settings.memory))
        mayRefuse = (settings.responseBytesGuaranteed, !settings.enforcesMemoryBudget)
    }

    /// Reserves memory for a message that is on its way to the connection, or releases it if `growth` is negative.
    ///
    /// - Returns: false if it does not fit, and nothing has changed.
    @discardableResult func hold(_ growth: Int) -> Bool {
        let (old, new): (Int, Int) = queuedBytes.add(growth, ordering: .relaxed)
        let unit: Int = MemoryReservation.unitBytes
        guard old / unit != new / unit else { return true }
        let isRefusable: Bool =
            growth > 0 && (mayRefuse.ofOneMessage ? growth : new) > mayRefuse.bytesAbove
        return reservation.withLock { reservation in
            let fits: Bool = !isRefusable || reservation.resize(to: new)
            if !fits { queuedBytes.subtract(growth, ordering: .relaxed) }
            reservation.forceResize(to: queuedBytes.load(ordering: .relaxed))
            return fits
        }
    }

    /// Any thread. On the event loop, while the connection reads, the action is done at once: the
    /// read's end flushes it.
    func submit(_ action: Action) {
        if eventLoop.inEventLoop, let connection, connection.isReading,
            queued.load(ordering: .acquiring) == 0
        {
            connection.perform(action)
        } else {
            enqueue(action)
        }
    }

    /// Any thread. Always later, for callers that are in the middle of a write.
    func enqueue(_ action: Action) {
        if let (call, bytes) = action.charged, !hold(bytes) {
            return enqueue(.dropped(call, bytes: bytes))
        }
        queued.wrappingAdd(1, ordering: .acquiringAndReleasing)
        queue.append(action, for: self)
    }

    /// Event loop only.
    ///
    /// - Returns: the connection, when it has something to flush for the first time.
    fileprivate func perform(_ action: Action) -> ServerConnection? {
        queued.wrappingSubtract(1, ordering: .acquiringAndReleasing)
        if let (_, bytes) = action.charged { hold(-bytes) }
        // Without a connection there is nobody to answer.
        guard let connection else { return nil }
        let needed = connection.needsFlush
        connection.perform(action)
        return !needed && connection.needsFlush ? connection : nil
    }
}

/// What is to be done on the connections of one event loop: all that comes before the loop gets round
/// to it costs one wake-up, and one write per connection.
final class EventLoopQueue: Sendable {
    private struct Item {
        let outbox: ConnectionOutbox
        let action: ConnectionOutbox.Action
    }

    private struct State {
        var items: [Item] = []
        var isScheduled = false
    }

    let eventLoop: any EventLoop
    private let state = Mutex(State())

    init(eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
    }

    /// Any thread.
    func append(_ action: ConnectionOutbox.Action, for outbox: ConnectionOutbox) {
        let schedule = state.withLock { state in
            state.items.append(Item(outbox: outbox, action: action))
            defer { state.isScheduled = true }
            return !state.isScheduled
        }
        if schedule { eventLoop.execute { self.deliver() } }
    }

    private func deliver() {
        let items = state.withLock { state in
            state.isScheduled = false
            var taken: [Item] = []
            swap(&taken, &state.items)
            return taken
        }
        var unflushed: [ServerConnection] = []
        for item in items {
            if let connection = item.outbox.perform(item.action) { unflushed.append(connection) }
        }
        for connection in unflushed { connection.flushIfNeeded() }
    }
}
