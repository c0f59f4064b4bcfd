import RocksDBShim

/// Tells a thread when it waits for a table file. A read counts as a wait while recent reads have averaged 80 µs or
/// more, so neither the block cache nor the page cache causes any.
package enum DiskWaits {
    private final class Observer {
        let notify: (Bool) -> Void
        init(_ notify: @escaping (Bool) -> Void) { self.notify = notify }
    }

    /// Calls must not be nested.
    ///
    /// - Parameter notify: called on this thread before and after each wait. It runs inside RocksDB, so it must not
    ///   use the engine or release a view.
    package static func observe(
        _ notify: @escaping (_ begins: Bool) -> Void, during body: () -> Void
    ) {
        let observer = Unmanaged.passRetained(Observer(notify))
        spine_observe_disk_waits(
            { context, begins in
                guard let context else { return }
                Unmanaged<Observer>.fromOpaque(context).takeUnretainedValue().notify(begins)
            }, observer.toOpaque())
        body()
        spine_observe_disk_waits(nil, nil)
        observer.release()
    }

    /// The total of the calling thread's observed waits, without reads of more than 128 KiB.
    package static var nanoseconds: UInt64 { spine_disk_wait_nanoseconds() }
}
