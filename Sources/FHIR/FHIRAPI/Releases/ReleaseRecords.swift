import FHIRTerminology
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import WireProtocol

/// Reads keyspace `terminology` from this member's replica, or else from another member's.
package struct ReleaseRecords: Sendable {
    static let keyspace: KeyspaceID = KeyspaceID(name: ReleaseCatalogue.keyspace)!
    private static let path: String = MethodPath.trusted("/spine.v1.Terminology/Read")

    /// Without access control.
    let store: any Store
    private let connection: @Sendable (NodeID) -> RPCClient?

    package init(store: any Store, connection: @escaping @Sendable (NodeID) -> RPCClient?) {
        (self.store, self.connection) = (store, connection)
    }

    /// It checks no credentials, so only the peer port may have it. A request is 1 for a linearizable read or else 0, and the key.
    package static func trustedMethods(_ store: any Store) -> [String: RPCMethod] {
        [
            path: ReplayedShards.method { request, _ in
                try await read(
                    Bytes(request.dropFirst()), linearizable: request.first == 1, in: store)
            }
        ]
    }

    var exists: Bool { store.location(of: Self.keyspace) != .unknown }

    /// A missing record has an empty value, and the time 0.
    func record(_ key: String, linearizable: Bool) async throws -> (
        value: Bytes, microseconds: UInt64
    ) {
        let response: Bytes = exists ? try await response(to: key, linearizable: linearizable) : []
        return (Bytes(response.dropFirst(8)), response.prefix(8).reduce(0) { $0 << 8 | UInt64($1) })
    }

    /// The record's time in eight big-endian bytes, and its value.
    private func response(to key: String, linearizable: Bool) async throws -> Bytes {
        guard case .elsewhere(let members) = store.location(of: Self.keyspace) else {
            return try await Self.read(Bytes(key.utf8), linearizable: linearizable, in: store)
        }
        let request = ByteBuffer(bytes: [linearizable ? 1 : 0] + key.utf8)
        var failure: EtcdError = KeyspaceRouter.notHere
        for member in members.shuffled().compactMap(connection) {
            do throws(RPCClientError) {
                return Bytes(
                    buffer: try await member.unary(
                        Self.path, request, metadata: ["spine-keyspace": ReleaseCatalogue.keyspace],
                        timeout: .seconds(3)))
            } catch {
                failure = EtcdError(14, error.status.message)
            }
        }
        throw failure
    }

    private static func read(_ key: Bytes, linearizable: Bool, in store: any Store) async throws
        -> Bytes
    {
        try await store.scan(
            keyspace, mode: .probe(linearizable: linearizable),
            for: HTTPRequestOrigin(peer: nil, requestID: nil)
        ) { given throws(RecordReadFailure) in
            var reader: RecordReader = given
            // A standby has its files ready for a promotion.
            reader.readsStandby = true
            guard let record: Record = try reader.record(key) else { return [] }
            return withUnsafeBytes(of: record.timestamp.microseconds.bigEndian) { Bytes($0) }
                + record.value
        }.get()
    }
}
