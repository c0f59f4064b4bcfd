import FHIRSearch
import Synchronization

/// A part of a request that only reads. Its reads of a plain base share one read-index round, so each sees the writes
/// that were acknowledged before the part began, and may miss later ones (decision 0048).
///
/// A write or a wait for a change ends it. Later reads then take rounds of their own, and cannot be abandoned.
package final class RequestReads: Sendable {
    /// The registry's reply for one NHS number, with the details.
    struct Patient: Sendable {
        let number: String
        let known: RegistryReads.Known
    }

    private struct State: Sendable {
        var rounds: (any AnyObject & Sendable)?
        var patient: Patient?
    }

    private let state = Mutex(State())
    private let hasEnded = Atomic(false)
    private let hasNoClient = Atomic(false)

    package init() {}

    package var isOpen: Bool { !hasEnded.load(ordering: .acquiring) }
    package var isAbandoned: Bool { hasNoClient.load(ordering: .relaxed) }

    package func end() { hasEnded.store(true, ordering: .releasing) }

    /// Stops the long reads, because their client has gone.
    package func abandon() { hasNoClient.store(true, ordering: .relaxed) }

    /// The store's record of the rounds, which the first read makes.
    package func rounds(_ make: () -> any AnyObject & Sendable) -> any AnyObject & Sendable {
        state.withLock { state -> any AnyObject & Sendable in
            if let known = state.rounds { return known }
            let made: any AnyObject & Sendable = make()
            state.rounds = made
            return made
        }
    }

    /// The last patient that was looked up in another base.
    var patient: Patient? { state.withLock { $0.patient } }

    func remember(_ patient: Patient) { state.withLock { $0.patient = patient } }
}

extension FHIRContext {
    /// nil unless the task is in a part of a request that only reads.
    package var openReads: RequestReads? { values.reads?.isOpen == true ? values.reads : nil }
}
