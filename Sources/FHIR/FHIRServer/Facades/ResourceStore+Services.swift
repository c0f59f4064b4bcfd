import FHIRDatabase
import Primitives
import SNOMED

extension ResourceStore {
    /// For a service's own work, which has no caller and is not audited.
    package init(background db: Database) {
        var settings = FHIRServerSettings(rules: db.services.rules)
        settings.database = db.settings
        var service = FHIRService(records: db.replica.records, settings: settings, newID: db.newID)
        service.db = service.db.acting(for: db.access)
        self.init(service: service, base: db.configuredURL ?? "")
    }

    package var serviceCaller: ServiceCaller { service.db.serviceCaller }
    package var directoryReader: DirectoryReader { service.db.directoryReader }

    /// The terminology release. Without `withRelease`, it may be one that has just been replaced.
    package var release: Result<Release?, FHIRFailure> {
        confirmedRelease ?? .success(service.db.releases?.latest)
    }

    package func withRelease() async -> ResourceStore {
        var store: ResourceStore = self
        do {
            store.confirmedRelease = .success(try await service.db.releases?.current())
        } catch {
            store.confirmedRelease = .failure(error)
        }
        return store
    }

    package func notes(named name: String, adding text: Bytes? = nil, onlyIfFirst: Bool = false)
        async throws(FHIRFailure) -> [Bytes]
    {
        try await service.db.notes(named: name, adding: text, onlyIfFirst: onlyIfFirst)
    }
}
