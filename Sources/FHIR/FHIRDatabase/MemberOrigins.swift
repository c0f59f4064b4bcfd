import Synchronization

/// The origins, such as `https://a.example:8080`, at which the cluster's members serve FHIR.
package final class MemberOrigins: Sendable {
    private let origins = Mutex<[String]>([])

    package init() {}

    package var all: [String] {
        get { origins.withLock { $0 } }
        set { origins.withLock { $0 = newValue } }
    }
}
