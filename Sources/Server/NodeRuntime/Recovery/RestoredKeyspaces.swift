import MultiRaft
import Primitives
import RecordModel

/// The created keyspaces that an offline restore leaves in a data directory, until group 0 has their placements
/// (docs/formats/data-directory.md, "restored-keyspaces"). Every founding member starts with a replica of each, and the
/// planner then adds or removes replicas.
enum RestoredKeyspaces {
    static let fileName = "restored-keyspaces"
    /// In the `system` keyspace, once it has the placements.
    static let recordKey = Bytes("keyspaces-restored".utf8)

    /// The bounds of shards are record keys.
    static func write(
        _ replicas: [KeyspaceID: Int], _ maps: [ShardMap], in path: String, keys: DataKeys?
    ) throws(ConfigurationError) {
        try SensitiveFile(fileName, in: path, keys: keys).write(body(replicas, maps))
    }

    /// The same on every founding member; empty without the file.
    static func read(in path: String, keys: DataKeys?, founders: [NodeID])
        throws(ConfigurationError)
        -> (placements: [Placement], maps: [ShardMap])
    {
        guard let text = try SensitiveFile(fileName, in: path, keys: keys).read() else {
            return ([], [])
        }
        var (replicas, maps) = ([KeyspaceID: Int](), [ShardMap]())
        for words in text.split(separator: "\n").map({ $0.split(separator: " ").map(String.init) })
        {
            if words.count == 3, words[0] == "keyspace",
                let keyspace = KeyspaceID(nameOrShard: words[1])
            {
                replicas[keyspace] = Int(words[2])
            } else if words.count == 2, words[0] == "shards", let bytes = Hex.decode(words[1]),
                let map = try? ShardMap(decoding: bytes)
            {
                maps.append(map)
            }
        }
        guard DataDirectory.sealed(body(replicas, maps)) == text else {
            throw ConfigurationError(
                "--data-dir \(path): the file \(fileName) is damaged; restore into an empty directory"
            )
        }
        let placements = replicas.sorted { $0.key < $1.key }.map {
            Placement(
                name: $0.name, group: $0.group, on: founders.sorted(), wanted: $1, revision: 0)
        }
        return (placements, maps)
    }

    /// Whether the replica came with the restore. All others are numbered from a revision of group 0.
    static func includes(_ replica: ReplicaID) -> Bool { replica.rawValue <= 16 }

    /// Only the first proposal takes effect.
    static func creating(_ placements: [Placement], _ maps: [ShardMap]) -> TxnRequest {
        let records =
            placements.map {
                PutRequest(key: PlacementRecords.key(of: $0), value: $0.encoded())
            } + maps.map { PutRequest(key: PlacementRecords.key(of: $0), value: $0.encoded) }
        return TxnRequest(
            compares: [Compare(range: .key(recordKey), relation: .equal, target: .version(0))],
            success: (records + [PutRequest(key: recordKey, value: [])]).map { .put($0) })
    }

    private static func body(_ replicas: [KeyspaceID: Int], _ maps: [ShardMap]) -> String {
        "version 1\n" + replicas.map { "keyspace \($0) \($1)\n" }.sorted().joined()
            + maps.map { "shards \(Hex.encode($0.encoded))\n" }.joined()
    }
}
