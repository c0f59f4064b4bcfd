import Logging
import NIOCore
import Primitives

/// Finds a client that reads too little while responses wait for it.
struct ReadingPace {
    static let bytesMin: Int = 64 << 10

    /// Sent since the measurement began.
    var bytes: Int = 0
    private var since: NIODeadline?

    /// Call it at each look of the liveness timer.
    mutating func isTooSlow(_ isWaiting: Bool, _ now: NIODeadline, _ settings: RPCServerSettings)
        -> Bool
    {
        guard isWaiting, bytes < Self.bytesMin, let since else {
            (bytes, since) = (0, isWaiting ? now : nil)
            return false
        }
        return now - since >= settings.outboundStallTimeout.timeAmount
    }
}

extension ServerConnection {
    // MARK: Deadlines

    /// One timer per connection, set to the earliest deadline that was ever waited for: it is not
    /// moved when that call ends first, since most do.
    func watchDeadline(_ deadline: NIODeadline) {
        guard deadline < deadlineTimerFires, let context else { return }
        deadlineTimer?.cancel()
        deadlineTimerFires = deadline
        let outbox = outbox
        deadlineTimer = context.eventLoop.scheduleTask(deadline: deadline) {
            outbox.connection?.deadlineTimerFired()
        }
    }

    private func deadlineTimerFired() {
        deadlineTimerFires = .distantFuture
        let now = NIODeadline.now()
        var next: NIODeadline?
        var passed: [RPCCallContext] = []
        for call in calls.values where !call.finished {
            guard let deadline = call.deadline else { continue }
            if deadline <= now {
                passed.append(call)
            } else {
                next = min(next ?? deadline, deadline)
            }
        }
        for call in passed where !call.finished {
            fail(call, RPCStatus(.deadlineExceeded, "deadline exceeded"))
        }
        if let next { watchDeadline(next) }
        flushIfNeeded()
    }

    // MARK: Liveness

    func startLivenessTimer(context: ChannelHandlerContext) {
        let interval = liveness.lookInterval
        let outbox = outbox
        livenessTimer = context.eventLoop.scheduleRepeatedTask(
            initialDelay: interval, delay: interval
        ) { _ in
            outbox.connection?.lookForLife()
        }
    }

    private func lookForLife() {
        let now = NIODeadline.now()
        for outbox in unreadAnswers.toGiveUp(now: now) { outbox.enqueue(.makeRoom) }
        let isFull: Bool = !isWritable || sendWindow <= 0
        if readingPace.isTooSlow(isFull && pendingBytes > 0, now, settings) {
            return giveUpReader()
        }
        // The member that relays a call applies this limit to the call's real client.
        if !settings.isInProcess { endUnreadCalls(now: now) }
        endUnfinishedRequests(now: now)
        switch liveness.look(now: now) {
        case .nothing:
            break
        case .sendPing:
            write { out in
                out.writeFrameHeader(.ping, on: 0, length: 8)
                out.writeInteger(UInt64(0))
            }
            flushIfNeeded()
        case .giveUp:
            logger.debug("closing a connection whose client does not respond to pings")
            close()
        }
    }

    private func endUnreadCalls(now: NIODeadline) {
        let stalled: [RPCCallContext] = calls.values.filter {
            $0.readingPace.isTooSlow($0.sendWindow <= 0 && $0.pendingBytes > 0, now, settings)
        }
        for call in stalled {
            let cause: String =
                "the client has read less than \(ReadingPace.bytesMin) bytes of its responses in "
                + "\(settings.outboundStallTimeout), so the rest was dropped"
            endUnread(call, RPCStatus(.unavailable, cause))
        }
    }

    private func endUnfinishedRequests(now: NIODeadline) {
        for call in calls.values.filter({ !$0.requestEnded && !$0.finished }) {
            if case .bidirectional = call.method { continue }
            let since: NIODeadline = call.unfinishedSince ?? now
            call.unfinishedSince = since
            guard now - since >= settings.requestTimeout.timeAmount else { continue }
            let cause: String = "the request was not complete after \(settings.requestTimeout)"
            fail(call, RPCStatus(.deadlineExceeded, cause, cause: .notApplied))
        }
        flushIfNeeded()
    }

    /// Bytes wait, and the client has taken none for a while.
    var hasStoppedReading: Bool {
        pendingBytes > 0
            && NIODeadline.now() - outbox.lastTaken >= settings.outboundPauseMax.timeAmount
    }

    /// Frees what waits for a client that has stopped reading.
    func giveUpReader() {
        logger.warning(
            "closing a connection whose client has stopped reading",
            metadata: ["bytesWaiting": "\(pendingBytes)"])
        fail(ConnectionFault(.enhanceYourCalm, "the client has stopped reading its responses"))
    }
}
