import Primitives

/// The operator's settings and the limits of Subscriptions (docs/reference/fhir-subscriptions.md).
package struct SubscriptionSettings: Sendable {
    /// The only hosts that are notified. An entry without a port allows every port.
    package var hosts: [EndpointHost] = []
    /// PEM file of the CAs that sign the endpoints' certificates; nil for the system's.
    package var trustedCAFile: String?
    /// Subscriptions that are switched on; a further one is 422.
    package var countMax = 100
    /// The same for one creator: an actor together with its patient.
    package var countPerCallerMax = 20
    /// From connecting until the response's head; then the attempt has failed.
    package var requestTimeout = Duration.seconds(10)
    /// The wait after the first failure. It doubles with each further one, up to `retryDelayMax`.
    package var retryDelay = Duration.milliseconds(250)
    package var retryDelayMax = Duration.seconds(60)
    /// Failures in a row after which the status is `error`.
    package var attemptsBeforeError = 5
    /// Time between cursor writes while notifications are delivered. A new leader repeats about this much.
    package var saveInterval = Duration.seconds(1)
    /// Time between cursor writes while no change matches.
    package var skippingSaveInterval = Duration.seconds(60)

    package init() {}

    func allows(host: String, port: Int) -> Bool {
        hosts.contains { $0.name == host && ($0.port ?? port) == port }
    }

    /// Time between a worker's looks at the links in other partitions and in the registry; nil if there are none.
    func linkInterval(among others: Int) -> Duration? {
        others == 0 ? nil : .milliseconds(250) * min(max(others, 4), 20)
    }

    func delay(afterFailures count: Int) -> Duration {
        Backoff(from: retryDelay, to: retryDelayMax).pause(afterFailures: count)
    }
}
