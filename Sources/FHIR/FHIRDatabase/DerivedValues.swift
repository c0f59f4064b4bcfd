import Synchronization

/// What the servers have derived from a base, by owner. It lasts as long as the base does.
package final class DerivedValues: Sendable {
    private let values = Mutex<[(owner: ObjectIdentifier, value: any AnyObject & Sendable)]>([])

    package subscript(owner: ObjectIdentifier) -> (any AnyObject & Sendable)? {
        get { values.withLock { $0.first { $0.owner == owner }?.value } }
        set {
            values.withLock { values in
                values.removeAll { $0.owner == owner }
                if let newValue { values.append((owner, newValue)) }
            }
        }
    }
}
