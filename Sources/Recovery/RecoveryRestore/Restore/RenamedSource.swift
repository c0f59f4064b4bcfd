import AccessModel
import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import StoreAPI

/// The only keyspace of a source, as a new keyspace of a running cluster. It brings no users.
package final class RenamedSource: RestoreSource {
    private let source: any RestoreSource
    /// Its name in the backup, and in the cluster.
    let original, target: KeyspaceID
    package let id: String
    package let keyspaces: [RestoredKeyspace]
    package var cluster: ClusterID? { nil }
    package var policy: Policy? { nil }
    package var settings: ClusterSettings? { nil }
    var originalSettings: ClusterSettings? { source.settings }
    var wasUnderRecordPolicy: Bool { target.isFHIR && source.policy?.enforcesRecordPolicy == true }

    package static func target(named name: String, for original: KeyspaceID) throws(BackupProblem)
        -> KeyspaceID
    {
        guard let target = KeyspaceID(name: name), target.isPlaced else {
            throw BackupProblem(
                .refused, "--as takes the name of a new keyspace: \(KeyspaceID.nameRule)")
        }
        guard target.isFHIR == original.isFHIR else {
            throw BackupProblem(
                .refused,
                "--as: keyspace \(original) is \(original.isFHIR ? "a" : "no") FHIR base, so its new name must \(original.isFHIR ? "" : "not ")start with fhir-"
            )
        }
        return target
    }

    /// - Parameter replicas: for a built-in keyspace, whose backup states none.
    package init(_ source: any RestoreSource, as target: KeyspaceID, replicas: Int) throws {
        (self.source, self.target, original) = (source, target, source.keyspaces[0].id.whole)
        id =
            Hex.encode(try Crypto.sha256("\(source.id)\nas \(target)".utf8))
            + source.id.drop { $0 != "@" }
        var map = try source.shardMaps().first
        map?.keyspace = target
        // Under its old name, backups and feeds would otherwise take it for the deleted keyspace.
        map?.incarnation = .random(in: 1 ... .max)
        keyspaces = source.keyspaces.map { keyspace in
            var renamed = keyspace
            renamed.id =
                keyspace.id.isShard
                ? target.shard(UInt32(Chain.shardNumber(of: keyspace.id.name))) : target
            (renamed.replicas, renamed.metadata.shardMap) = (keyspace.replicas ?? replicas, map)
            return renamed
        }
    }

    package func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    {
        guard let index = keyspaces.firstIndex(where: { $0.id == keyspace }) else {
            throw BackupProblem(.missing, "the backup holds no keyspace \(keyspace)")
        }
        return try source.rows(of: source.keyspaces[index].id, skippingThrough: key)
    }
}
