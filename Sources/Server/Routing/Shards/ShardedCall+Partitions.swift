import NIOCore
import RPC
import RecordModel
import WireProtocol

/// The gRPC calls of a partitioned FHIR base. Only the FHIR layer can find the partition of a key, so a tool that
/// reads or copies records names the partition itself.
extension ShardedCall {
    private static let methodsOfOnePartition: Set<String> = [
        MethodPath.KV.range, MethodPath.Records.get, MethodPath.Records.history,
        MethodPath.Transfer.read, MethodPath.Transfer.copy, MethodPath.Transfer.control,
    ]

    func respondAsPartitionedBase(to path: String, _ message: ByteBuffer) async throws -> ByteBuffer
    {
        if path == MethodPath.Cluster.memberList { return try await members(message) }
        guard let named = call.metadata.value(for: "spine-partition") else {
            return try await respondFromAll(to: path, message)
        }
        // The one record that a tool writes says whose patients the base has.
        let isSetting: Bool =
            try path == MethodPath.KV.put && named == "1"
            && Etcdserverpb_PutRequest(message).key.elementsEqual("$patients".utf8)
        guard isSetting || Self.methodsOfOnePartition.contains(path) else { throw unsupported }
        return try await retrying { map in
            guard let shard = map.shards.first(where: { $0.number == UInt32(named) }) else {
                throw EtcdError.precondition(
                    "keyspace \(keyspace) has the partitions 1 to \(map.shards.count)")
            }
            return try await send(path, message, to: shard)
        }
    }
}
