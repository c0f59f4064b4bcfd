import Logging
import NIOCore

// What comes: bytes into frames, and what each frame means for the connection.
extension ServerConnection {
    /// What every client says first (RFC 9113 §3.4).
    static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

    func received(_ bytes: ByteBuffer) {
        if unread.readableBytes == 0 {
            unread = bytes
        } else {
            // At most one frame, and what has come with its end.
            unread.discardReadBytes()
            unread.writeImmutableBuffer(bytes)
        }
        do throws(ConnectionFault) {
            try takePreface()
            while hasPreface, phase != .closing, let frame = FrameHeader(unread) {
                guard frame.length <= settings.frameBytesMax else {
                    throw ConnectionFault(
                        .frameSizeError, "a frame exceeds SETTINGS_MAX_FRAME_SIZE")
                }
                guard unread.readableBytes >= FrameHeader.byteCount + frame.length else { break }
                unread.moveReaderIndex(forwardBy: FrameHeader.byteCount)
                try received(frame, unread.readSlice(length: frame.length)!)
            }
        } catch {
            logger.debug(
                "closing a connection after an HTTP/2 protocol error",
                metadata: ["reason": "\(error.reason)", "code": "\(error.code)"])
            fail(error)
        }
        if unread.readableBytes == 0 || phase == .closing { unread = ByteBuffer() }
    }

    private func takePreface() throws(ConnectionFault) {
        guard !hasPreface, unread.readableBytes >= Self.preface.count else { return }
        guard unread.readBytes(length: Self.preface.count) == Self.preface else {
            throw ConnectionFault(.protocolError, "invalid HTTP/2 connection preface")
        }
        hasPreface = true
    }

    private func received(
        _ frame: FrameHeader, _ payload: ByteBuffer
    ) throws(ConnectionFault) {
        let kind = FrameHeader.Kind(rawValue: frame.kind)
        if let openBlock {
            guard kind == .continuation, frame.streamID == openBlock.streamID else {
                throw ConnectionFault(.protocolError, "expected CONTINUATION of the header block")
            }
            return try receivedContinuation(frame, payload)
        }
        if !hasSettings {
            guard kind == .settings, !frame.flags.contains(.acknowledges) else {
                throw ConnectionFault(.protocolError, "a frame before the first SETTINGS")
            }
            hasSettings = true
        }
        switch kind {
        case .data: try receivedData(frame, payload)
        case .headers: try receivedHeaders(frame, payload)
        case .reset: try receivedReset(frame, payload)
        case .settings: try receivedSettings(frame, payload)
        case .ping: try receivedPing(frame, payload)
        case .windowUpdate: try receivedWindowUpdate(frame, payload)
        case .priority:
            guard frame.streamID != 0, frame.length == 5 else {
                throw ConnectionFault(.frameSizeError, "PRIORITY has an invalid length")
            }
            try budgets.control()
        case .goAway:
            guard frame.streamID == 0, frame.length >= 8 else {
                throw ConnectionFault(.protocolError, "a malformed GOAWAY")
            }
            try budgets.control()
        case .pushPromise, .continuation:
            throw ConnectionFault(.protocolError, "unexpected frame type from a client")
        case nil: try budgets.control()
        }
    }

    // MARK: Streams

    private func receivedHeaders(
        _ frame: FrameHeader, _ payload: ByteBuffer
    ) throws(ConnectionFault) {
        var block = payload
        guard frame.streamID % 2 == 1 else {
            throw ConnectionFault(.protocolError, "invalid stream ID for a client")
        }
        if frame.flags.contains(.padded), !block.removePadding() {
            throw ConnectionFault(.protocolError, "more padding than payload")
        }
        // Dependency and weight, which servers may overlook (§5.3.2).
        if frame.flags.contains(.priority), block.readSlice(length: 5) == nil {
            throw ConnectionFault(.frameSizeError, "HEADERS too short for their priority")
        }
        let endsStream = frame.flags.contains(.endStream)
        guard frame.flags.contains(.endHeaders) else {
            openBlock = OpenHeaderBlock(
                streamID: frame.streamID, endsStream: endsStream, bytes: block)
            return
        }
        try receivedBlock(block, on: frame.streamID, endsStream: endsStream)
    }

    private func receivedContinuation(
        _ frame: FrameHeader, _ payload: ByteBuffer
    ) throws(ConnectionFault) {
        guard var block = openBlock else { preconditionFailure("CONTINUATION of nothing") }
        try budgets.control()
        guard block.bytes.readableBytes + payload.readableBytes <= settings.headerListBytesMax
        else {
            throw ConnectionFault(
                .enhanceYourCalm, "the header block exceeds SETTINGS_MAX_HEADER_LIST_SIZE")
        }
        openBlock = nil
        block.bytes.writeImmutableBuffer(payload)
        if frame.flags.contains(.endHeaders) {
            try receivedBlock(block.bytes, on: block.streamID, endsStream: block.endsStream)
        } else {
            openBlock = block
        }
    }

    private func receivedBlock(
        _ block: ByteBuffer, on streamID: UInt32, endsStream: Bool
    ) throws(ConnectionFault) {
        var head = RequestHead()
        try headers.decode(block) { head.add($0) }
        if let call = calls[streamID] {
            // Trailers of the request: gRPC gives them no meaning but the end.
            guard endsStream, !call.requestEnded, head.canBeTrailers, call.contentLeft ?? 0 == 0
            else { return try streamFailed(streamID, .protocolError) }
            return requestEnded(call)
        }
        guard streamID > highestStream else { return try streamFailed(streamID, .streamClosed) }
        highestStream = streamID
        try opened(streamID, head, requestEnded: endsStream)
    }

    private func receivedData(
        _ frame: FrameHeader, _ payload: ByteBuffer
    ) throws(ConnectionFault) {
        let streamID = frame.streamID
        guard streamID % 2 == 1, streamID <= highestStream else {
            throw ConnectionFault(.protocolError, "DATA on a stream that is not open")
        }
        // Padding counts as well (§6.9.1).
        try takeFromWindow(frame.length)
        var data = payload
        if frame.flags.contains(.padded), !data.removePadding() {
            throw ConnectionFault(.protocolError, "more padding than payload")
        }
        let endsStream = frame.flags.contains(.endStream)
        try budgets.data(isEmpty: data.readableBytes == 0 && !endsStream)
        // No call: it was answered or reset while the client was still sending.
        guard let call = calls[streamID] else { return }
        guard !call.requestEnded else { return try streamFailed(streamID, .streamClosed) }
        call.inboundBytes += frame.length
        guard call.inboundBytes <= max(settings.streamWindowBytes, ClientSettings.windowAtStart)
        else { return try streamFailed(streamID, .flowControlError) }
        if let left = call.contentLeft {
            let rest = left - data.readableBytes
            guard rest >= 0, rest == 0 || !endsStream else {
                return try streamFailed(streamID, .protocolError)
            }
            call.contentLeft = rest
        }
        received(data, of: call, endsStream: endsStream)
        if !call.readingPaused { renewWindow(of: call) }
    }

    private func receivedReset(
        _ frame: FrameHeader, _ payload: ByteBuffer
    ) throws(ConnectionFault) {
        guard frame.length == 4 else {
            throw ConnectionFault(.frameSizeError, "RST_STREAM has an invalid length")
        }
        // RFC 9113 §6.4 also makes a reset of an idle stream a connection error. But gRPC's C core, which Python uses,
        // sends one for a call that is cancelled before its HEADERS leave (grpc/grpc#19655).
        guard frame.streamID % 2 == 1 else {
            throw ConnectionFault(.protocolError, "RST_STREAM on a stream that no client can open")
        }
        try budgets.reset()
        if let call = calls[frame.streamID] { remove(call) }
    }

    /// The client broke the protocol on one stream only (§5.4.2).
    func streamFailed(_ streamID: UInt32, _ code: HTTP2Code) throws(ConnectionFault) {
        try budgets.malformedStream()
        reset(streamID, code)
    }

    // MARK: The connection

    private func receivedSettings(
        _ frame: FrameHeader, _ payload: ByteBuffer
    ) throws(ConnectionFault) {
        guard frame.streamID == 0 else {
            throw ConnectionFault(.protocolError, "SETTINGS must be on stream 0")
        }
        try budgets.control()
        if frame.flags.contains(.acknowledges) {
            guard frame.length == 0 else {
                throw ConnectionFault(.frameSizeError, "a SETTINGS acknowledgement must be empty")
            }
            return
        }
        guard frame.length % 6 == 0 else {
            throw ConnectionFault(.frameSizeError, "SETTINGS has an invalid length")
        }
        var rest = payload
        let window = client.streamWindow
        while let (name, value) = rest.readMultipleIntegers(as: (UInt16, UInt32).self) {
            try apply(setting: name, Int(value))
        }
        // Once for a frame, which can name a window ten thousand times.
        try windowChanged(by: client.streamWindow - window)
        try writeControl { out in
            out.writeFrameHeader(.settings, .acknowledges, on: 0, length: 0)
        }
        sendWaiting()
    }

    /// By number (§6.5.2); others are ignored.
    private func apply(setting: UInt16, _ value: Int) throws(ConnectionFault) {
        switch setting {
        case 1:
            if value < HeaderDecoder.tableBytesMax { client.owesTableSize = true }
        case 2:
            guard value <= 1 else {
                throw ConnectionFault(.protocolError, "SETTINGS_ENABLE_PUSH must be 0 or 1")
            }
        case 4:
            guard value <= ClientSettings.windowMax else {
                throw ConnectionFault(.flowControlError, "a flow-control window exceeds 2^31-1")
            }
            client.streamWindow = value
        case 5:
            guard (ClientSettings.frameBytesAtStart...(1 << 24) - 1).contains(value) else {
                throw ConnectionFault(.protocolError, "SETTINGS_MAX_FRAME_SIZE is out of range")
            }
            // Larger ones would hold up other streams.
            client.frameBytesMax = min(value, Self.dataFrameBytesMax)
        default: break
        }
    }

    /// What is under way may make a window negative (§6.9.2).
    private func windowChanged(by change: Int) throws(ConnectionFault) {
        guard change != 0 else { return }
        for call in calls.values {
            call.sendWindow += change
            guard call.sendWindow <= ClientSettings.windowMax else {
                throw ConnectionFault(.flowControlError, "a flow-control window exceeds 2^31-1")
            }
            if change > 0 { wait(call) }
        }
    }

    private func receivedPing(
        _ frame: FrameHeader, _ payload: ByteBuffer
    ) throws(ConnectionFault) {
        guard frame.streamID == 0 else {
            throw ConnectionFault(.protocolError, "PING must be on stream 0")
        }
        guard frame.length == 8 else {
            throw ConnectionFault(.frameSizeError, "PING has an invalid length")
        }
        try budgets.control()
        guard !frame.flags.contains(.acknowledges) else { return }
        try writeControl { out in
            out.writeFrameHeader(.ping, .acknowledges, on: 0, length: 8)
            out.writeImmutableBuffer(payload)
        }
    }

    private func receivedWindowUpdate(
        _ frame: FrameHeader, _ payload: ByteBuffer
    ) throws(ConnectionFault) {
        guard frame.length == 4,
            let raw = payload.getInteger(at: payload.readerIndex, as: UInt32.self)
        else { throw ConnectionFault(.frameSizeError, "WINDOW_UPDATE has an invalid length") }
        let increment = Int(raw & 0x7FFF_FFFF)
        if frame.streamID == 0 {
            guard increment > 0 else {
                throw ConnectionFault(.protocolError, "WINDOW_UPDATE has an increment of 0")
            }
            sendWindow += increment
            guard sendWindow <= ClientSettings.windowMax else {
                throw ConnectionFault(.flowControlError, "a flow-control window exceeds 2^31-1")
            }
            return sendWaiting()
        }
        guard frame.streamID <= highestStream else {
            throw ConnectionFault(.protocolError, "WINDOW_UPDATE on a stream that is not open")
        }
        guard let call = calls[frame.streamID] else { return }
        guard increment > 0 else { return try streamFailed(frame.streamID, .protocolError) }
        call.sendWindow += increment
        guard call.sendWindow <= ClientSettings.windowMax else {
            return try streamFailed(frame.streamID, .flowControlError)
        }
        wait(call)
        sendWaiting()
    }
}
