import Logging
import NodeRuntime
import Synchronization

/// The time between a stop signal and the closing of the listeners, in which load balancers move clients away.
/// Health checks fail meanwhile, and every request is still served.
final class ShutdownDelay: Sendable {
    private static let durationMax = Duration.seconds(600)

    private enum State {
        /// No client has been served, so there is nothing to wait for.
        case starting
        case serving(announce: @Sendable () -> Void)
        case shuttingDown
    }

    let duration: Duration
    private let state = Mutex(State.starting)

    init(flag text: String) throws(ConfigurationError) {
        guard let duration = GoDuration.parse(text), duration <= Self.durationMax else {
            throw ConfigurationError(
                "--shutdown-delay: \"\(text)\" must be a duration from 0s to 10m, such as 15s")
        }
        self.duration = duration
    }

    var hasBegun: Bool {
        state.withLock { if case .shuttingDown = $0 { true } else { false } }
    }

    /// Call it once the listeners are open. `announce` runs when the delay begins.
    func clientsAreServed(announce: @escaping @Sendable () -> Void) {
        state.withLock { if case .starting = $0 { $0 = .serving(announce: announce) } }
    }

    /// Fails the health checks, and returns after the delay or at the next request to stop.
    func run(until signals: StopSignals, logger: Logger) async {
        let previous = state.withLock { state in
            defer { state = .shuttingDown }
            return state
        }
        guard case .serving(let announce) = previous else { return }
        announce()
        guard duration > .zero else { return }
        logger.info(
            "shutdown delay started: health checks fail, and requests are still served",
            metadata: ["delay": "\(duration)"])
        await signals.next(within: duration)
    }
}
