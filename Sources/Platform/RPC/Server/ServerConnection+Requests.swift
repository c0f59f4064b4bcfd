import NIOCore

extension ServerConnection {
    // MARK: HEADERS

    /// The client has opened a stream.
    func opened(
        _ streamID: UInt32, _ head: RequestHead, requestEnded: Bool
    ) throws(ConnectionFault) {
        guard phase == .serving, calls.count < settings.concurrentStreamsMax,
            pendingBytes <= settings.connectionOutboundBytesHigh || !hasStoppedReading
        else { return reset(streamID, .refusedStream) }
        lastProcessed = streamID
        switch head.verdict(supports: { settings.decompressors[$0] != nil }) {
        case .success(let request):
            if requestEnded, request.contentLength ?? 0 > 0 {
                return try streamFailed(streamID, .protocolError)
            }
            open(request, on: streamID, requestEnded: requestEnded)
        case .failure(.malformed): try streamFailed(streamID, .protocolError)
        case .failure(.httpStatus(let status)):
            reject(streamID, httpStatus: status, isHead: head.isHead, requestEnded: requestEnded)
        case .failure(.status(let status)):
            reject(streamID, status, requestEnded: requestEnded)
        }
    }

    private func open(_ head: RequestHead.Request, on streamID: UInt32, requestEnded: Bool) {
        guard let (method, gate) = served(at: head.path) else {
            return reject(
                streamID, methods.unknown(head.path.value), requestEnded: requestEnded)
        }
        let deadline = head.timeout.map { NIODeadline.now() + $0 }
        let call = RPCCallContext(
            path: head.path.value, metadata: head.metadata, deadline: deadline,
            streamID: streamID, method: method, outbox: outbox,
            requestBytesMax: settings.requestBytesMax)
        call.trace = settings.monitor?.began(call)
        if let status = settings.refusal?(call), call.path != HealthService.checkPath {
            report(call, status)
            return write(
                headers: AnswerHeaders.trailersOnly(status), on: streamID, endsStream: true)
        }
        if let gate, !gate.isOpen() {
            report(call, gate.status)
            return write(headers: gate.refusal, on: streamID, endsStream: true)
        }
        calls[streamID] = call
        call.sendWindow = client.streamWindow
        call.contentLeft = head.contentLength
        call.headerBytes = head.metadataBytes
        call.decompressor = head.encoding.flatMap { settings.decompressors[$0] }
        call.reader.acceptsCompressed = call.decompressor != nil
        if let deadline { watchDeadline(deadline) }
        account(call)
        if !call.finished, case .bidirectional(let start) = method {
            let writer = RPCStreamWriter(call: call, settings: settings)
            call.writer = writer
            call.handler = start(call, writer)
            // A handler may finish the call at once.
            if call.finished { call.releaseHandlers() }
        }
        if requestEnded { self.requestEnded(call) }
    }

    /// A client that repeats a path names the same field of its table.
    private func served(at path: HeaderField) -> (RPCMethod, RPCGate?)? {
        if let latestMethod, latestMethod.path === path {
            return (latestMethod.method, latestMethod.gate)
        }
        guard let method = methods[path.value] else { return nil }
        let gate = methods.gates[path.value]
        latestMethod = (path, method, gate)
        return (method, gate)
    }

    /// Answers a request that never became a call.
    private func reject(_ streamID: UInt32, _ status: RPCStatus, requestEnded: Bool) {
        var block = AnswerHeaders.trailersOnly(status)
        if status.code == .unimplemented { block += acceptEncodingField }
        reject(streamID, block, requestEnded: requestEnded)
    }

    /// Responds to a request that is not gRPC. The body is left out if flow control would make it wait.
    private func reject(_ streamID: UInt32, httpStatus: Int, isHead: Bool, requestEnded: Bool) {
        var block =
            AnswerHeaders.status(httpStatus) + AnswerHeaders.field("content-type", "text/plain")
        if httpStatus == 405 { block += AnswerHeaders.field("allow", "POST") }
        let needed = httpStatus == 405 ? "the method POST" : "Content-Type: application/grpc"
        let body =
            "HTTP/2 serves only gRPC here, which needs \(needed); use HTTP/1.1 for other requests\n"
        let count = body.utf8.count
        guard !isHead, isWritable, count <= min(sendWindow, client.streamWindow) else {
            return reject(streamID, block, requestEnded: requestEnded)
        }
        write(headers: block, on: streamID, endsStream: false)
        write { out in
            out.writeFrameHeader(.data, .endStream, on: streamID, length: count)
            out.writeString(body)
        }
        sendWindow -= count
        if !requestEnded { reset(streamID, .noError) }
    }

    private func reject(_ streamID: UInt32, _ block: [UInt8], requestEnded: Bool) {
        write(headers: block, on: streamID, endsStream: true)
        if !requestEnded { reset(streamID, .noError) }
    }

    // MARK: DATA

    func received(_ bytes: ByteBuffer, of call: RPCCallContext, endsStream: Bool) {
        if !call.finished { call.reader.append(bytes) }
        if endsStream { requestEnded(call) } else { deliver(to: call) }
    }

    /// The client has sent its last frame.
    func requestEnded(_ call: RPCCallContext) {
        guard !call.requestEnded else { return }
        call.requestEnded = true
        if call.finished { settle(call) } else { deliver(to: call) }
    }

    /// Passes whole messages to the method, and then the request's end. While reading is paused or a
    /// message is being decompressed, bytes stay in the reader, bounded by the stream's window.
    private func deliver(to call: RPCCallContext) {
        guard !call.finished, !call.isDelivering else { return }
        call.isDelivering = true
        let failure = takeMessages(of: call)
        call.isDelivering = false
        if let failure { return fail(call, failure) }
        call.reader.compact()
        if !call.requestEnded { call.request = call.request?.compacted() }
        account(call)
        if call.requestEnded, isReady(call), !call.deliveredEnd { deliverEnd(to: call) }
    }

    private func isReady(_ call: RPCCallContext) -> Bool {
        !call.finished && !call.readingPaused && call.decompressingBytes == 0
    }

    private func takeMessages(of call: RPCCallContext) -> RPCStatus? {
        while isReady(call) {
            switch call.decompressed.take().map(MessageReader.Step.message) ?? call.reader.next() {
            case .incomplete:
                return nil
            case .message(let message):
                if let failure = received(message, call) { return failure }
            case .compressedMessage(let message):
                guard let decompressor = call.decompressor else {
                    preconditionFailure("\(call.path) accepted a compressed message")
                }
                call.decompressed = decompress(message, of: call, with: decompressor)
            case .tooLarge(let bytes):
                return RPCStatus(
                    .resourceExhausted,
                    "received message larger than max (\(bytes) vs. \(settings.requestBytesMax))")
            case .compressed where call.decompressor == nil:
                return RPCStatus(.internalError, "compressed message without grpc-encoding")
            case .compressed:
                return RPCStatus(.internalError, "a message's compressed flag must be 0 or 1")
            }
        }
        return nil
    }

    private func received(_ message: ByteBuffer, _ call: RPCCallContext) -> RPCStatus? {
        switch call.method {
        case .unary, .serverStreaming:
            guard call.request == nil else {
                return RPCStatus(.internalError, "more than one request message")
            }
            call.request = message
        case .bidirectional:
            call.handler?.received(message: message)
        }
        return nil
    }

    private func deliverEnd(to call: RPCCallContext) {
        call.deliveredEnd = true
        if call.reader.bufferedBytes > 0 {
            return fail(call, RPCStatus(.internalError, "the request ends inside a message"))
        }
        switch call.method {
        case .unary(let handle):
            guard let message = takeRequest(of: call) else { return }
            call.dispatchedBytes = message.readableBytes
            handle(message, call, RPCReply(call: call))
        case .serverStreaming(let handle):
            guard let message = takeRequest(of: call) else { return }
            account(call)
            let writer = RPCStreamWriter(call: call, settings: settings)
            call.writer = writer
            handle(message, call, writer)
            if call.finished { call.releaseHandlers() }
        case .bidirectional:
            call.handler?.receivedHalfClose()
        }
    }

    private func takeRequest(of call: RPCCallContext) -> ByteBuffer? {
        guard let message = call.request else {
            fail(call, RPCStatus(.internalError, "no request message"))
            return nil
        }
        call.request = nil
        return message
    }

    func setReadingPaused(_ call: RPCCallContext, _ paused: Bool) {
        guard !call.finished, call.isPausedByHandler != paused else { return }
        call.isPausedByHandler = paused
        if !call.readingPaused { resumeDelivery(of: call) }
    }

    func setHeld(_ call: RPCCallContext, _ isHeld: Bool, by holder: RPCStreamWriter.Holder) {
        guard !call.finished, call.holds.contains(holder) != isHeld else { return }
        call.holds.formSymmetricDifference(holder)
        if !call.readingPaused { resumeDelivery(of: call) }
    }

    func resumeDelivery(of call: RPCCallContext) {
        deliver(to: call)
        renewWindow(of: call)
    }

    // MARK: Windows of the client's DATA (RFC 9113 §5.2)

    func takeFromWindow(_ count: Int) throws(ConnectionFault) {
        let window = max(settings.connectionWindowBytes, ClientSettings.windowAtStart)
        inboundBytes += count
        guard inboundBytes <= window else {
            throw ConnectionFault(.flowControlError, "more DATA than the connection's window")
        }
        guard inboundBytes >= window / 2 else { return }
        writeWindowUpdate(inboundBytes, on: 0)
        inboundBytes = 0
    }

    func renewWindow(of call: RPCCallContext) {
        guard !call.requestEnded, isReady(call),
            call.inboundBytes >= settings.streamWindowBytes / 2
        else { return }
        writeWindowUpdate(call.inboundBytes, on: call.streamID)
        call.inboundBytes = 0
    }
}
