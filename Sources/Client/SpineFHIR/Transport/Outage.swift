import Synchronization

/// What the clients of one command share about failing servers: how long to wait for them, and telling the user so.
package final class Outage: Sendable {
    /// Between two notices, however many clients wait.
    static let noticeIntervalSeconds = 10.0

    private let firstContactSeconds: Double
    private let notify: @Sendable (String) -> Void
    private let hasConnected = Atomic(false)
    private let lastNotice = Mutex<ContinuousClock.Instant?>(nil)

    /// - Parameter firstContactSeconds: how long to retry while no server has accepted a connection. The URL is then
    ///   more likely wrong than the server restarting.
    package init(firstContactSeconds: Double, notify: @escaping @Sendable (String) -> Void) {
        self.firstContactSeconds = firstContactSeconds
        self.notify = notify
    }

    func connected() { hasConnected.store(true, ordering: .relaxed) }

    func retryTime(timeout: Duration) -> Duration {
        hasConnected.load(ordering: .relaxed) ? timeout : .seconds(firstContactSeconds)
    }

    func report(_ text: String) {
        let isDue = lastNotice.withLock { last in
            if let last, .now - last < .seconds(Self.noticeIntervalSeconds) { return false }
            last = .now
            return true
        }
        if isDue { notify(text) }
    }
}
