import Logging
import NIOCore
import Synchronization

/// The connection limit and handshake timeout of one listener.
///
/// A connection is pending until its protocol handler calls `handshakeCompleted(on:)`. At the limit a
/// new connection replaces a pending one, so silent connections cannot lock out real clients. It is
/// refused only if no connection is pending.
package final class ConnectionLimiter: Sendable {
    /// Why the limiter closed a connection.
    package enum CloseReason: String, CaseIterable, Sendable {
        case refused
        case replaced
        case handshakeTimeout = "handshake_timeout"
    }

    package struct Statistics: Sendable {
        package var open: Int
        package var closed: [CloseReason: Int]
    }

    private struct State {
        /// Pending connections that have sent nothing, and those that have, by order of arrival.
        var silent: [Int: ConnectionHandle] = [:]
        var handshaking: [Int: ConnectionHandle] = [:]
        var established: [Int: ConnectionHandle] = [:]
        var nextID = 0
        /// A refused connection is open, to be given the reason.
        var isExplaining = false
        var closed: [CloseReason: Int] = [:]
        var nextWarning = NIODeadline.distantPast

        var count: Int { silent.count + handshaking.count + established.count }

        mutating func remove(_ id: Int) -> ConnectionHandle? {
            silent.removeValue(forKey: id) ?? handshaking.removeValue(forKey: id)
                ?? established.removeValue(forKey: id)
        }

        /// Takes from the larger group: a flood of one kind then displaces only its own kind.
        mutating func removeOldestPending() -> ConnectionHandle? {
            let oldest = (silent.count >= handshaking.count ? silent : handshaking).keys.min()
            return oldest.flatMap { remove($0) }
        }
    }

    package static let handshakeTimeoutDefault = Duration.seconds(10)
    private static let warningInterval = TimeAmount.seconds(10)

    /// Of the listener, for logs and metrics.
    package let name: String
    package let connectionsMax: Int
    let handshakeTimeout: TimeAmount
    let establishedMax: Int?
    private let logger: Logger
    private let state = Mutex(State())

    /// - Parameter establishedMax: for listeners whose clients reconnect by themselves. Above it the
    ///   established connection that has been idle longest is closed, so that connections of
    ///   vanished clients cannot fill the listener.
    package init(
        name: String, connectionsMax: Int, establishedMax: Int? = nil,
        handshakeTimeout: Duration = handshakeTimeoutDefault, logger: Logger
    ) {
        self.name = name
        self.connectionsMax = connectionsMax
        self.establishedMax = establishedMax
        self.handshakeTimeout = TimeAmount(handshakeTimeout)
        self.logger = logger
    }

    package var statistics: Statistics {
        state.withLock { Statistics(open: $0.count, closed: $0.closed) }
    }

    /// Call on the listening channel's event loop. Bounds the descriptors that it accepts.
    package func attach(toListener channel: any Channel) throws {
        try channel.pipeline.syncOperations.addHandler(
            AcceptThrottle(name: name, connectionsMax: connectionsMax, logger: logger),
            position: .first)
    }

    /// Call on an accepted channel's event loop, before adding TLS. A refused channel is closed on
    /// the loop's next turn, and its other handlers receive no data.
    ///
    /// - Parameter explainsRefusal: keeps a refused channel open for the handshake timeout instead. Only one at a time is kept, so
    ///   that refused connections never pause `accept`.
    /// - Returns: for a channel that is so kept, the reason that the caller must send instead of serving it.
    @discardableResult
    package func admit(_ channel: any Channel, explainsRefusal: Bool = false) throws -> String? {
        let handle = ConnectionHandle(channel)
        let (id, replaced): (Int?, ConnectionHandle?) = state.withLock { state in
            var replaced: ConnectionHandle?
            if state.count >= connectionsMax {
                replaced = state.removeOldestPending()
                if replaced == nil { return (nil, nil) }
            }
            state.nextID += 1
            state.silent[state.nextID] = handle
            return (state.nextID, replaced)
        }
        if let replaced { close(replaced, .replaced) }
        var refusal: String?
        if let id {
            channel.closeFuture.whenComplete { _ in _ = self.state.withLock { $0.remove(id) } }
        } else if explainsRefusal, keepForExplanation(channel) {
            count(.refused)
            refusal =
                "the \(name) port is at its limit of \(connectionsMax) connections; retry later or at another member"
        } else {
            close(handle, .refused)
        }
        try channel.pipeline.syncOperations.addHandler(
            ConnectionMonitor(
                id: id, handle: handle, limiter: self, dropsReads: id == nil && refusal == nil),
            position: .first)
        return refusal
    }

    private func keepForExplanation(_ channel: any Channel) -> Bool {
        let isFree: Bool = state.withLock { state in
            defer { state.isExplaining = true }
            return !state.isExplaining
        }
        guard isFree else { return false }
        let timer = channel.eventLoop.scheduleTask(in: handshakeTimeout) { channel.abort() }
        channel.closeFuture.whenComplete { _ in
            timer.cancel()
            self.state.withLock { $0.isExplaining = false }
        }
        return true
    }

    /// Call on the channel's event loop. Does nothing for a channel that no limiter has admitted.
    package static func handshakeCompleted(on channel: any Channel) {
        ConnectionMonitor.of(channel)?.handshakeCompleted()
    }

    func receivedFirstBytes(_ id: Int) {
        state.withLock { state in
            if let handle = state.silent.removeValue(forKey: id) { state.handshaking[id] = handle }
        }
    }

    func handshakeCompleted(_ id: Int) {
        let replaced: ConnectionHandle? = state.withLock { state in
            guard let handle = state.remove(id) else { return nil }
            var replaced: ConnectionHandle?
            if let establishedMax, state.established.count >= establishedMax {
                let idlest = state.established.min { $0.value.lastRead < $1.value.lastRead }
                replaced = idlest.flatMap { state.remove($0.key) }
            }
            state.established[id] = handle
            return replaced
        }
        if let replaced { close(replaced, .replaced) }
    }

    func handshakeTimedOut(_ id: Int) {
        if let handle = state.withLock({ $0.remove(id) }) { close(handle, .handshakeTimeout) }
    }

    private func close(_ handle: ConnectionHandle, _ reason: CloseReason) {
        count(reason)
        handle.close()
    }

    private func count(_ reason: CloseReason) {
        let now = NIODeadline.now()
        let shouldWarn = state.withLock { state in
            state.closed[reason, default: 0] += 1
            guard reason != .handshakeTimeout, now >= state.nextWarning else { return false }
            state.nextWarning = now + Self.warningInterval
            return true
        }
        if shouldWarn {
            logger.warning(
                "connection limit reached, closing connections",
                metadata: [
                    "listener": "\(name)", "limit": "\(connectionsMax)",
                    "reason": "\(reason.rawValue)",
                ])
        }
    }
}
