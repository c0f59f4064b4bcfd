import Logging
import NodeRuntime
import Synchronization

/// Whether load balancers may send clients here: from the moment that every listener is open until a stop signal.
/// The listeners then stay open for the shutdown delay, in which load balancers move clients away.
final class Readiness: Sendable {
    private static let delayMax = Duration.seconds(600)

    private enum State {
        /// No client has been served, so there is nothing to wait for.
        case starting
        case serving(announce: @Sendable () -> Void)
        case shuttingDown
    }

    let shutdownDelay: Duration
    private let state = Mutex(State.starting)

    init(shutdownDelay text: String) throws(ConfigurationError) {
        guard let duration = GoDuration.parse(text), duration <= Self.delayMax else {
            throw ConfigurationError(
                "--shutdown-delay: \"\(text)\" must be a duration from 0s to 10m, such as 15s")
        }
        shutdownDelay = duration
    }

    var isStarting: Bool {
        state.withLock { if case .starting = $0 { true } else { false } }
    }

    var isShuttingDown: Bool {
        state.withLock { if case .shuttingDown = $0 { true } else { false } }
    }

    /// Call it once the listeners are open. `announce` runs when the delay begins.
    func clientsAreServed(announce: @escaping @Sendable () -> Void) {
        state.withLock { if case .starting = $0 { $0 = .serving(announce: announce) } }
    }

    /// Fails the health checks, and returns after the delay or at the next request to stop.
    func shutDown(until signals: StopSignals, logger: Logger) async {
        let previous = state.withLock { state in
            defer { state = .shuttingDown }
            return state
        }
        guard case .serving(let announce) = previous else { return }
        announce()
        guard shutdownDelay > .zero else { return }
        logger.info(
            "shutdown delay started: health checks fail, and requests are still served",
            metadata: ["delay": "\(shutdownDelay)"])
        await signals.next(within: shutdownDelay)
    }
}
