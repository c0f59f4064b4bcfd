import FHIRDatabase
import Synchronization

/// Changes of the cluster's settings since the servers started. Shared by all bases and listeners of a process.
package final class SettingsUpdates: Sendable {
    package typealias Update = @Sendable (inout FHIRServerSettings) -> Void

    private let latest = Mutex<Update?>(nil)

    /// It replaces every earlier update.
    package func publish(_ update: @escaping Update) { latest.withLock { $0 = update } }

    fileprivate func applied(to settings: FHIRServerSettings) -> FHIRServerSettings? {
        guard let update = latest.withLock({ $0 }) else { return nil }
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
    var current: FHIRResponder {
        guard let settings = service.settings.updates.applied(to: service.settings) else {
            return self
        }
        var responder = self
        responder.service = FHIRService(
            records: service.db.replica.records, settings: settings, newID: service.db.newID)
        return responder
    }
}
