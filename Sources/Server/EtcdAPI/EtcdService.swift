import Consensus
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// etcd's services as this node serves them (docs/divergence.md). What the services share is here;
/// each service is a file of its own.
package struct EtcdService: StoreService {
    /// What `/version` and Status say: the etcd whose messages are served. Clients decide by it what they may
    /// ask: Kubernetes wants progress of watches from servers alone that tell it right.
    package static let version = "3.6.0"

    package let store: any Store
    /// Keys in the ranges of a transaction that writes: every member goes through them as it applies it, and all
    /// writes wait.
    var keysReadByWritesMax = RequestLimits.keysReadByWrites

    package init(store: any Store) { self.store = store }

    package var methods: [String: RPCMethod] {
        kvMethods.merging(clusterMethods) { first, _ in first }
            .merging(maintenanceMethods) { first, _ in first }
            .merging(watchMethods) { first, _ in first }
            .merging(leaseMethods) { first, _ in first }
            .merging(authMethods) { first, _ in first }
    }

    func header(revision: Revision, keyspace: KeyspaceID = .default) -> Etcdserverpb_ResponseHeader
    {
        store.header(revision: revision, keyspace: keyspace)
    }
}
