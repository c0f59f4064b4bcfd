import NIOCore
import Synchronization

/// A counting semaphore for one kind of step. Waiters enter in the order of their arrival.
package final class AdmissionGate: Sendable {
    private let waitersMax: Int
    private let state: Mutex<(free: Int, waiters: CircularBuffer<CheckedContinuation<Bool, Never>>)>

    package init(capacity: Int, waitersMax: Int) {
        precondition(capacity > 0, "admission capacity \(capacity)")
        self.waitersMax = waitersMax
        state = Mutex((capacity, []))
    }

    var waiting: Int { state.withLock { $0.waiters.count } }

    /// - Returns: false if `waitersMax` are waiting, and the body did not run.
    package func withAdmission(_ body: () async -> Void) async -> Bool {
        guard await enter() else { return false }
        await body()
        leave()
        return true
    }

    /// After true, call `leave`.
    func enter() async -> Bool {
        await withCheckedContinuation { continuation in
            state.withLock { state in
                if state.free > 0 {
                    state.free -= 1
                    continuation.resume(returning: true)
                } else if state.waiters.count < waitersMax {
                    state.waiters.append(continuation)
                } else {
                    continuation.resume(returning: false)
                }
            }
        }
    }

    func leave() {
        state.withLock { state in
            if state.waiters.isEmpty { state.free += 1 }
            return state.waiters.popFirst()
        }?.resume(returning: true)
    }
}
