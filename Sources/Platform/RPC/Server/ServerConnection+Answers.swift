import Logging
import NIOCore
import ResourceLimits
import Synchronization

extension ServerConnection {
    /// Messages up to this size are copied behind their prefix; longer ones follow it as they are.
    private static let copyBytesMax = 16 << 10
    /// Of one DATA frame, whatever the client takes: what other streams have to say waits behind it.
    static let dataFrameBytesMax = 64 << 10
    /// Frames are handed to the channel when they get this long, so that its watermark sees them.
    private static let gatheredBytesMax = 64 << 10
    /// Of the memory for frames, what a quiet connection keeps.
    private static let keptBytesMax = 8 << 10
    private static let outBytesAtStart = 512

    func perform(_ action: ConnectionOutbox.Action) {
        switch action {
        case .succeed(let call, let message):
            guard !call.finished else { return }
            guard hasRoom(for: message) else { return end(call, answerDropped) }
            guard reserveResponse(message, isUnary: true) else {
                return perform(.dropped(call, bytes: message.readableBytes))
            }
            write(message, of: call)
            report(call, .ok)
            finish(call, AnswerHeaders.okTrailers)
        case .write(let call, let message):
            guard !call.finished else { return }
            guard hasRoom(for: message) else { return overflowed(call) }
            guard reserveResponse(message, isUnary: false) else {
                return perform(.dropped(call, bytes: message.readableBytes))
            }
            write(message, of: call)
        case .finish(let call, let status):
            end(call, status)
        case .dropped(let call, let bytes):
            let status = RPCStatus(dropping: bytes, in: settings.memory)
            if case .unary = call.method { end(call, status) } else { fail(call, status) }
        case .overflow(let call):
            overflowed(call)
        case .becameWritable(let call):
            if !call.finished { call.handler?.becameWritable() }
        case .setReadingPaused(let call, let paused):
            setReadingPaused(call, paused)
        case .resetFinished(let call):
            if calls[call.streamID] === call, !call.requestEnded { reset(call.streamID, .noError) }
        case .drain:
            drain()
        case .makeRoom:
            // It may have gone on reading meanwhile.
            if phase != .closing, hasStoppedReading { giveUpReader() }
        case .evictRequests:
            evictRequests()
        case .evictResponses:
            evictResponses()
        case .decompressed(let call, let result, let reservation):
            reservation.forceResize(to: 0)
            decompressed(result, of: call)
        }
    }

    /// What writes have done, and events, are not to be lost for the room that a few large answers take.
    private func hasRoom(for message: ByteBuffer) -> Bool {
        let isSmall = message.readableBytes <= settings.streamOutboundBytesHigh
        return pendingBytes <= settings.connectionOutboundBytesMax * (isSmall ? 2 : 1)
    }

    /// Not RESOURCE_EXHAUSTED, by which clients know that nothing was done.
    private var answerDropped: RPCStatus {
        RPCStatus(
            .unavailable,
            "the response was dropped: over \(settings.connectionOutboundBytesMax) bytes of "
                + "responses are unread on this connection; read them, or send fewer requests at once"
        )
    }

    /// Ends a call with a status of this layer's, wherever it stands: its handler is told.
    func fail(_ call: RPCCallContext, _ status: RPCStatus) {
        guard !call.finished else { return }
        // First: the end of the call forgets who is to be told.
        call.cancel()
        end(call, status)
    }

    /// Ends a call with a status, wherever it stands.
    func end(_ call: RPCCallContext, _ status: RPCStatus) {
        guard !call.finished else { return }
        report(call, status)
        finish(call, (call.sentHeaders ? [] : opening(of: call)) + AnswerHeaders.trailers(status))
    }

    /// The response to a compressed request must list its encoding (grpc/grpc `doc/compression.md`).
    private func opening(of call: RPCCallContext) -> [UInt8] {
        call.decompressor == nil
            ? AnswerHeaders.opening : AnswerHeaders.opening + acceptEncodingField
    }

    private func finish(_ call: RPCCallContext, _ trailers: [UInt8]) {
        call.finished = true
        call.dropRequest()
        account(call)
        call.sentHeaders = true
        if call.unsent.isEmpty {
            write(headers: trailers, on: call.streamID, endsStream: true)
            call.sentTrailers = true
        } else {
            call.trailers = trailers
        }
        call.writer?.callEnded()
        settle(call)
    }

    /// An answer that has ended before its request ends the stream, too (RFC 9113 §8.1): later, since the
    /// rest of the request may already be here.
    func settle(_ call: RPCCallContext) {
        guard call.sentTrailers else { return }
        if call.requestEnded {
            remove(call)
        } else {
            outbox.enqueue(.resetFinished(call))
        }
    }

    /// Drops the responses that wait for a call's window, and ends the call. Trailers need no window.
    func endUnread(_ call: RPCCallContext, _ status: RPCStatus) {
        pendingBytes -= call.pendingBytes
        call.dropUnsent()
        countUnread()
        if call.finished {
            finish(call, AnswerHeaders.trailers(status))
        } else {
            fail(call, status)
        }
        if isBlocked { updateBlocked() }
    }

    /// A status would wait behind what the client does not read: only a reset frees the memory.
    private func overflowed(_ call: RPCCallContext) {
        guard !call.finished else { return }
        logger.warning(
            "resetting a stream whose client does not read",
            metadata: ["method": "\(call.path)", "bytesWaiting": "\(call.pendingBytes)"])
        reset(call.streamID, .enhanceYourCalm)
    }

    // MARK: Frames

    /// Appends frames to what leaves with the next flush.
    func write(_ body: (inout ByteBuffer) -> Void) {
        needsFlush = true
        if isOutHandedOver {
            // The channel has mostly written it by now, and its memory is used again.
            isOutHandedOver = false
            if out.capacity <= Self.keptBytesMax { out.clear() } else { out = ByteBuffer() }
        }
        if out.capacity == 0 { out.reserveCapacity(Self.outBytesAtStart) }
        body(&out)
    }

    /// An answer to a frame that cost the client nothing.
    func writeControl(_ body: (inout ByteBuffer) -> Void) throws(ConnectionFault) {
        if !isWritable { try budgets.buffered() }
        write(body)
    }

    /// A block that is longer than the client's frames goes on in others (§4.3).
    func write(headers block: [UInt8], on streamID: UInt32, endsStream: Bool) {
        let flags: FrameHeader.Flags = endsStream ? .endStream : []
        let size = client.owesTableSize ? [AnswerHeaders.noTable] : []
        if !size.isEmpty { client.owesTableSize = false }
        let framesMax = client.frameBytesMax
        if size.isEmpty, block.count <= framesMax {
            return write { out in
                out.writeFrame(
                    .headers, flags.union(.endHeaders), on: streamID, length: block.count,
                    filling: block.count
                ) { payload in block.withUnsafeBytes { payload.copyMemory(from: $0) } }
            }
        }
        let whole = size + block
        for start in stride(from: 0, to: whole.count, by: framesMax) {
            let end = min(start + framesMax, whole.count)
            let isFirst = start == 0
            let last: FrameHeader.Flags = end == whole.count ? .endHeaders : []
            write { out in
                out.writeFrameHeader(
                    isFirst ? .headers : .continuation, isFirst ? flags.union(last) : last,
                    on: streamID, length: end - start)
                out.writeBytes(whole[start..<end])
            }
        }
    }

    /// Ends a stream at once, and forgets its call.
    func reset(_ streamID: UInt32, _ code: HTTP2Code) {
        write { out in
            out.writeFrameHeader(.reset, on: streamID, length: 4)
            out.writeInteger(code.rawValue)
        }
        if let call = calls[streamID] { remove(call) }
    }

    func writeWindowUpdate(_ increment: Int, on streamID: UInt32) {
        write { out in
            out.writeFrameHeader(.windowUpdate, on: streamID, length: 4)
            out.writeInteger(UInt32(increment))
        }
    }

    func goAway(_ code: HTTP2Code, lastStream: UInt32, reason: StaticString = "") {
        write { out in
            out.writeFrameHeader(.goAway, on: 0, length: 8 + reason.utf8CodeUnitCount)
            out.writeInteger(lastStream)
            out.writeInteger(code.rawValue)
            out.writeStaticString(reason)
        }
    }

    /// The server's first words (RFC 9113 §3.4).
    func sendSettings() {
        let values: [(UInt16, Int)] = [
            (3, settings.concurrentStreamsMax), (4, settings.streamWindowBytes),
            (5, settings.frameBytesMax), (6, settings.headerListBytesMax),
        ]
        write { out in
            out.writeFrameHeader(.settings, on: 0, length: 6 * values.count)
            for (name, value) in values { out.writeMultipleIntegers(name, UInt32(value)) }
        }
        let more = settings.connectionWindowBytes - ClientSettings.windowAtStart
        if more > 0 { writeWindowUpdate(more, on: 0) }
    }

    func flushIfNeeded() {
        // Within a flush the channel may say that it takes more: what is written then goes along.
        guard !isFlushing else { return }
        isFlushing = true
        while needsFlush {
            needsFlush = false
            passOn()
            context?.flush()
        }
        isFlushing = false
    }

    private func passOn() {
        guard !isOutHandedOver, out.readableBytes > 0 else { return }
        isOutHandedOver = true
        context?.write(wrapOutboundOut(out), promise: nil)
    }

    // MARK: Messages

    private func write(_ message: ByteBuffer, of call: RPCCallContext) {
        if !call.sentHeaders {
            call.sentHeaders = true
            write(headers: opening(of: call), on: call.streamID, endsStream: false)
        }
        let count = message.readableBytes
        guard let length = UInt32(exactly: count) else {
            preconditionFailure("a message of \(count) bytes cannot be framed")
        }
        let framed = MessageReader.prefixBytes + count
        call.pendingBytes += framed
        pendingBytes += framed
        if call.unsent.isEmpty, isWritable, waiting.isEmpty, count <= Self.copyBytesMax,
            framed <= min(sendWindow, call.sendWindow, client.frameBytesMax)
        {
            write { out in
                out.writeFrame(.data, [], on: call.streamID, length: framed, filling: framed) {
                    payload in
                    payload[0] = 0
                    payload.storeBytes(of: length.bigEndian, toByteOffset: 1, as: UInt32.self)
                    let body = UnsafeMutableRawBufferPointer(
                        rebasing: payload[MessageReader.prefixBytes...])
                    message.withUnsafeReadableBytes { body.copyMemory(from: $0) }
                }
            }
            return sent(framed, of: call)
        }
        if pendingBytes == framed { outbox.lastTaken = .now() }
        var prefixed = ByteBufferAllocator().buffer(
            capacity: count <= Self.copyBytesMax ? framed : MessageReader.prefixBytes)
        prefixed.writeMultipleIntegers(UInt8(0), length)
        if count <= Self.copyBytesMax {
            prefixed.writeImmutableBuffer(message)
            call.unsent.append(prefixed)
        } else {
            call.unsent.append(prefixed)
            call.unsent.append(message)
        }
        wait(call)
        sendWaiting()
        updateBlocked()
    }

    /// The call's DATA can leave as far as its own window goes.
    func wait(_ call: RPCCallContext) {
        guard !call.isWaiting, !call.unsent.isEmpty, call.sendWindow > 0 else { return }
        // Those of calls that have gone stay until their turn, which a closed window puts off.
        if waiting.count > 2 * calls.count + 64 { waiting.removeAll { calls[$0] == nil } }
        call.isWaiting = true
        waiting.append(call.streamID)
    }

    /// Sends what the connection's window and the socket take, a frame of each stream in turn.
    func sendWaiting() {
        while isWritable, sendWindow > 0, let streamID = waiting.popFirst() {
            guard let call = calls[streamID] else { continue }
            call.isWaiting = false
            sendFrame(of: call)
            wait(call)
            if call.unsent.isEmpty, let trailers = call.trailers {
                call.trailers = nil
                write(headers: trailers, on: streamID, endsStream: true)
                call.sentTrailers = true
                settle(call)
            }
        }
        countUnread()
    }

    private func sendFrame(of call: RPCCallContext) {
        let room = min(sendWindow, call.sendWindow, client.frameBytesMax)
        guard room > 0, let first = call.unsent.first else { return }
        let count = min(room, first.readableBytes)
        let part = call.unsent.take(count)
        write { out in out.writeFrameHeader(.data, on: call.streamID, length: count) }
        if count <= Self.copyBytesMax / 4 {
            write { out in out.writeImmutableBuffer(part) }
        } else {
            passOn()
            context?.write(wrapOutboundOut(part), promise: nil)
        }
        if !isOutHandedOver, out.readableBytes >= Self.gatheredBytesMax { passOn() }
        sent(count, of: call)
    }

    /// DATA has gone to the socket.
    private func sent(_ count: Int, of call: RPCCallContext) {
        sendWindow -= count
        call.sendWindow -= count
        call.pendingBytes -= count
        pendingBytes -= count
        readingPace.bytes += count
        call.readingPace.bytes += count
        if pendingBytes > 0 { outbox.lastTaken = .now() }
        if isBlocked { updateBlocked() }
        if let writer = call.writer, writer.drained(bytes: count), call.handler != nil {
            outbox.enqueue(.becameWritable(call))
        }
    }

    /// Holds every stream's writer back while the connection as a whole has too much waiting.
    func updateBlocked() {
        let high = settings.connectionOutboundBytesHigh
        if !isBlocked && pendingBytes > high {
            isBlocked = true
            outbox.isBlocked.store(true, ordering: .releasing)
        } else if isBlocked && pendingBytes <= high / 2 {
            isBlocked = false
            outbox.isBlocked.store(false, ordering: .releasing)
            for call in calls.values {
                guard let writer = call.writer else { continue }
                writer.wakeWaiters()
                if call.handler != nil { outbox.enqueue(.becameWritable(call)) }
            }
        }
    }

    // MARK: Draining

    /// Tells the client to go elsewhere; once no call is open, closes. New streams that are under
    /// way are each refused by name, so that the client knows that they were not processed.
    private func drain() {
        if phase == .serving {
            phase = .draining
            // The highest there can be: what is on its way is refused, not broken off (§6.8).
            goAway(.noError, lastStream: UInt32(Int32.max))
        }
        guard phase == .draining, calls.isEmpty else { return }
        goAway(.noError, lastStream: lastProcessed)
        flushIfNeeded()
        phase = .closing
        context?.closeWhenWritten(within: settings.outboundStallTimeout.timeAmount)
    }
}
