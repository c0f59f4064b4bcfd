import FHIRDatabase
import StoreAPI
import Synchronization

/// Changes of the cluster's settings since the servers started. Shared by all bases and listeners of a process.
package final class SettingsUpdates: Sendable {
    package typealias Update = @Sendable (inout FHIRServerSettings) -> Void

    private let latest = Mutex<(generation: Int, update: Update)?>(nil)

    private let confirmed = Atomic<Bool>(true)
    private let confirmations = ChangeSignal()

    /// False from a member's start until a quorum has confirmed its settings, which may have changed while it was down.
    package var areConfirmed: Bool {
        get { confirmed.load(ordering: .acquiring) }
        set {
            confirmed.store(newValue, ordering: .releasing)
            confirmations.notify()
        }
    }

    /// Waits for about two elections at most, and returns `areConfirmed`.
    package func awaitConfirmation() async -> Bool {
        let seen: UInt64 = confirmations.count
        if !areConfirmed { await confirmations.wait(after: seen, until: .now + .seconds(5)) }
        return areConfirmed
    }

    /// It replaces every earlier update, and must give the same result each time.
    package func publish(_ update: @escaping Update) {
        latest.withLock { $0 = (($0?.generation ?? 0) + 1, update) }
    }

    /// nil before the first update.
    fileprivate var generation: Int? { latest.withLock { $0?.generation } }

    fileprivate func applied(to settings: FHIRServerSettings) -> FHIRServerSettings? {
        guard let update = latest.withLock({ $0?.update }) else { return nil }
        var changed = settings
        update(&changed)
        return changed
    }
}

extension FHIRServerSettings {
    /// Of the built-in base. A request takes them once, so that it never sees two versions.
    package var current: FHIRServerSettings { updates.applied(to: self) ?? self }
}

extension FHIRResponder {
    /// Only for the responder that a listener was made with.
    var current: FHIRResponder {
        guard let generation = service.settings.updates.generation else { return self }
        let stored: FHIRService.Stored = listener.updated.withLock { known in
            if let known, known.generation >= generation { return known.service }
            let updated = FHIRService.Stored(
                FHIRService(
                    records: service.db.replica.records, settings: service.settings.current,
                    newID: service.db.newID))
            known = (generation, updated)
            return updated
        }
        return FHIRResponder(stored, of: listener)
    }
}
