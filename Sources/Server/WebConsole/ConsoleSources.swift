import AdminAPI
import FHIRDatabase
import FHIRServer

/// The services whose data the console shows.
package struct ConsoleSources: Sendable {
    let keyspaces: KeyspacesService
    let shards: ShardsService
    let capacity: CapacityService
    let traffic: TrafficService
    let backups: BackupScheduler
    /// Returns nil while the FHIR layer is not running.
    let bases: @Sendable () -> (any FHIRBaseDirectory)?

    package init(
        keyspaces: KeyspacesService, shards: ShardsService, capacity: CapacityService,
        traffic: TrafficService, backups: BackupScheduler,
        bases: @escaping @Sendable () -> (any FHIRBaseDirectory)?
    ) {
        self.keyspaces = keyspaces
        self.shards = shards
        self.capacity = capacity
        self.traffic = traffic
        self.backups = backups
        self.bases = bases
    }
}
