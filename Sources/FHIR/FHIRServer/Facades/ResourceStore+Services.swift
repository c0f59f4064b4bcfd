import FHIRDatabase
import Primitives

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

    package func notes(named name: String, adding text: Bytes? = nil, onlyIfFirst: Bool = false)
        async throws(FHIRFailure) -> [Bytes]
    {
        try await service.db.notes(named: name, adding: text, onlyIfFirst: onlyIfFirst)
    }
}
