import AdminAPI
import FHIRDatabase
import FHIRServer
import Primitives
import RPC

/// The services whose data the console shows.
package struct ConsoleSources: Sendable {
    let keyspaces: KeyspacesService
    let shards: ShardsService
    let capacity: CapacityService
    let traffic: TrafficService
    let backups: BackupScheduler
    /// To each member's server for forwarded calls.
    let connections: @Sendable (NodeID) -> RPCClient?
    /// Returns nil while the FHIR layer is not running.
    let bases: @Sendable () -> (any FHIRBaseDirectory)?

    package init(
        keyspaces: KeyspacesService, shards: ShardsService, capacity: CapacityService,
        traffic: TrafficService, backups: BackupScheduler,
        connections: @escaping @Sendable (NodeID) -> RPCClient?,
        bases: @escaping @Sendable () -> (any FHIRBaseDirectory)?
    ) {
        self.keyspaces = keyspaces
        self.shards = shards
        self.capacity = capacity
        self.traffic = traffic
        self.backups = backups
        self.connections = connections
        self.bases = bases
    }
}
