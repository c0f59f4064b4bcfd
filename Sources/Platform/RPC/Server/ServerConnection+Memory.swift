import Primitives
import NIOCore
import ResourceLimits

/// A connection's reservations in the process's memory budget.
struct ConnectionMemory {
    let receiving: MemoryReservation
    let processing: MemoryReservation
    let sending: MemoryReservation

    init(_ settings: RPCServerSettings, outbox: ConnectionOutbox) {
        func evict(_ action: @escaping @Sendable () -> ConnectionOutbox.Action)
            -> (@Sendable () -> Void)?
        {
            guard settings.enforcesMemoryBudget else { return nil }
            return { [weak outbox] in outbox?.enqueue(action()) }
        }
        receiving = MemoryReservation(
            .receiving, in: settings.memory, evict: evict { .evictRequests })
        processing = MemoryReservation(.processing, in: settings.memory)
        sending = MemoryReservation(.sending, in: settings.memory, evict: evict { .evictResponses })
    }
}

extension RPCStatus {
    private static let droppedPrefix: String = "a response of "

    /// For a response that does not fit. It is not RESOURCE_EXHAUSTED, because the request has been processed.
    package init(dropping bytes: Int, in budget: MemoryBudget) {
        self.init(
            .unavailable,
            "\(Self.droppedPrefix)\(bytes) bytes was dropped: \(budget.exhaustedMessage)")
    }

    /// The server or the client had no memory for the response.
    package var isDroppedResponse: Bool {
        code == .unavailable && message.hasPrefix(Self.droppedPrefix)
    }
}

/// Request bytes of a call, or of all calls of a connection.
struct RequestBytes: Equatable {
    /// Waiting for the client to send more.
    var receiving = 0
    /// Waiting for the server.
    var processing = 0

    var total: Int { receiving + processing }
}

// Accounting of requests and responses against the memory budget.
extension ServerConnection {
    /// A call's own objects, roughly.
    private static let callBytes = 512
    /// An open stream with larger headers can be evicted: its client decides how long they are held.
    private static let streamHeaderBytesMax = 1 << 10
    /// Unary responses up to this size are never dropped: they report what a write has done.
    static let smallResponseBytes = 1 << 10

    /// Certainly not processed, and worth a retry.
    var memoryExhausted: RPCStatus {
        RPCStatus(
            .resourceExhausted, settings.retryPrefix + settings.memory.exhaustedMessage,
            cause: .notApplied)
    }

    private func requestBytes(of call: RPCCallContext) -> RequestBytes {
        if call.finished { return RequestBytes() }
        let head = Self.callBytes + call.headerBytes
        let buffered =
            call.reader.bufferedBytes + call.decompressingBytes
            + (call.request?.readableBytes ?? 0) + (call.decompressed?.readableBytes ?? 0)
        if call.requestEnded || call.readingPaused {
            let body = buffered + call.dispatchedBytes
            if case .unary = call.method { return RequestBytes(processing: head + body) }
            return call.headerBytes > Self.streamHeaderBytesMax
                ? RequestBytes(receiving: head, processing: body)
                : RequestBytes(processing: head + body)
        }
        if case .bidirectional = call.method, call.headerBytes <= Self.streamHeaderBytesMax {
            return RequestBytes(receiving: buffered, processing: head)
        }
        return RequestBytes(receiving: head + buffered)
    }

    /// Updates the reservations after a call's request bytes have changed, and fails the call if they
    /// exceed the connection's limit or the budget.
    func account(_ call: RPCCallContext) {
        let old = call.accounted
        let new = requestBytes(of: call)
        guard new != old else { return }
        call.accounted = new
        requestBytes.receiving += new.receiving - old.receiving
        requestBytes.processing += new.processing - old.processing
        if new.total > old.total, let refusal = reserve(growingFrom: old, to: new) {
            // Finishing the call accounts for it again.
            return fail(call, refusal)
        }
        memory.receiving.forceResize(to: requestBytes.receiving)
        memory.processing.forceResize(to: requestBytes.processing)
    }

    private func reserve(growingFrom old: RequestBytes, to new: RequestBytes) -> RPCStatus? {
        let limit = settings.partialRequestBytesMax
        if new.receiving > old.receiving, requestBytes.receiving > limit {
            return RPCStatus(
                .resourceExhausted,
                settings.retryPrefix + "over \(limit) bytes of unfinished requests",
                cause: .notApplied)
        }
        guard settings.enforcesMemoryBudget else { return nil }
        // In this order, bytes that move on to processing are not counted twice.
        let fits =
            memory.receiving.resize(to: requestBytes.receiving)
            && memory.processing.resize(to: requestBytes.processing)
        return fits ? nil : memoryExhausted
    }

    /// - Returns: whether the budget admits another response message.
    func reserveResponse(_ message: ByteBuffer, isUnary: Bool) -> Bool {
        let total = pendingBytes + MessageReader.prefixBytes + message.readableBytes
        // `countUnread` reserves what is admitted here without a reservation.
        return (settings.enforcesMemoryBudget ? total : message.readableBytes)
            <= settings.responseBytesGuaranteed
            || (isUnary && message.readableBytes <= Self.smallResponseBytes)
            || memory.sending.resize(to: total)
    }

    func evictRequests() {
        guard memory.receiving.isEvicted else { return }
        for call in calls.values.filter({ $0.accounted.receiving > 0 }) {
            fail(call, memoryExhausted)
        }
    }

    /// Closes the connection: a status would wait behind the unread bytes, and clients take a reset
    /// for a refusal of the request.
    func evictResponses() {
        guard memory.sending.isEvicted else { return }
        giveUpReader()
        context?.channel.abort()
    }
}
