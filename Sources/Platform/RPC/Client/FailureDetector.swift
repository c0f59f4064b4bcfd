import NIOCore

/// Lets a client find a stopped server sooner than keepalives do, with evidence from outside the connection.
///
/// Calls are not sent on a quiet connection until the server has responded to a PING. If the server has stopped, they
/// fail as not sent, and can go elsewhere. The connection is closed once a PING is overdue and the server is suspected.
package struct FailureDetector: Sendable {
    /// How long the last frame from the server counts as a sign of life.
    let quiet: TimeAmount
    let isServerSuspected: @Sendable () -> Bool

    /// - Parameter quiet: a PING is overdue after twice this time.
    package init(quiet: Duration, isServerSuspected: @escaping @Sendable () -> Bool) {
        self.quiet = quiet.timeAmount
        self.isServerSuspected = isServerSuspected
    }
}

/// The state of a `FailureDetector` on one connection. Time is an argument.
struct ResponsivenessCheck {
    private let quiet: TimeAmount
    private let timeout: TimeAmount
    private var lastFrame: NIODeadline
    /// Since when a frame is awaited. The first is the server's SETTINGS.
    private var awaitedSince: NIODeadline?

    /// - Parameter timeout: how long a server that is not suspected may take.
    init(quiet: TimeAmount, timeout: TimeAmount, now: NIODeadline) {
        (self.quiet, self.timeout) = (quiet, timeout)
        (lastFrame, awaitedSince) = (now, now)
    }

    var holdsCalls: Bool { awaitedSince != nil }

    /// - Returns: whether calls were held.
    mutating func receivedFrames(now: NIODeadline) -> Bool {
        lastFrame = now
        return awaitedSince.take() != nil
    }

    /// - Returns: whether to send a PING.
    mutating func needsServer(now: NIODeadline) -> Bool {
        guard awaitedSince == nil, now - lastFrame > quiet else { return false }
        awaitedSince = now
        return true
    }

    func hasFailed(isSuspected: Bool, now: NIODeadline) -> Bool {
        awaitedSince.map { now - $0 >= (isSuspected ? quiet * 2 : timeout) } ?? false
    }
}
