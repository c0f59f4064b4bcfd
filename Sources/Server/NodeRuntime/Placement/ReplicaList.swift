import Consensus
import MultiRaft
import Primitives
import RecordModel
import StoreAPI

/// `DATA-DIR/replicas`: this node's replicas of created keyspaces (docs/formats/data-directory.md). It is kept outside
/// the log and the state, so that a start can tell a replica whose data is lost from one that it never had.
struct ReplicaList: Hashable, Sendable {
    static let fileName = "replicas"

    struct Entry: Hashable, Sendable {
        var keyspace: KeyspaceID
        var replica: ReplicaID
        var founders: [Member]
        /// False while it is being created or erased. It then takes no part, and a start erases it.
        var isLive = false
        var startRevision = Revision.initial
        var startsClosed = false

        /// Above the terms of an earlier keyspace with this name, whose forwarded proposals may still be in flight.
        var firstTerm: Term { Term((founders.first?.replica.rawValue ?? 0) / 16 * 65_536) }

        var bootstrap: Configuration {
            Configuration(
                voters: JointConfiguration(incoming: founders.map(\.replica)), members: founders)
        }
    }

    /// Group 0's revision at the last change. After a restart the node replays older placements, and must ignore them.
    var revision: UInt64 = 0
    var entries: [Entry] = []

    var live: [Entry] { entries.filter(\.isLive) }

    func startRevision(of keyspace: KeyspaceID) -> Revision {
        entries.first { $0.keyspace == keyspace }?.startRevision ?? .initial
    }

    func startsClosed(_ keyspace: KeyspaceID) -> Bool {
        entries.contains { $0.keyspace == keyspace && $0.startsClosed }
    }

    static func read(in path: String) throws(ConfigurationError) -> ReplicaList {
        guard let text = try DataDirectory.readFile("\(path)/\(fileName)") else {
            return ReplicaList()
        }
        var list = ReplicaList()
        for words in text.split(separator: "\n").map({ $0.split(separator: " ") })
        where words.count >= 2 {
            if words[0] == "revision" { list.revision = UInt64(words[1]) ?? 0 }
            if words[0] == "start", let last = list.entries.indices.last {
                list.entries[last].startRevision = Revision(Int64(words[1]) ?? 0)
            }
            if words == ["starts", "closed"], let last = list.entries.indices.last {
                list.entries[last].startsClosed = true
            }
            guard words[0] == "replica", words.count >= 4,
                let keyspace = KeyspaceID(groupName: String(words[1]))
            else {
                continue
            }
            let numbers = words[3...].map { UInt64($0, radix: 16) ?? 0 }
            let founders = stride(from: 1, to: numbers.count - 1, by: 2).map {
                Member(ReplicaID(numbers[$0]), node: NodeID(numbers[$0 + 1]))
            }
            list.entries.append(
                Entry(
                    keyspace: keyspace, replica: ReplicaID(numbers[0]), founders: founders,
                    isLive: words[2] == "live"))
        }
        guard
            text == list.body
                + "crc32c \(String(CRC32C.checksum(Array(list.body.utf8)), radix: 16))\n"
        else {
            throw ConfigurationError(
                "--data-dir \(path): the file \(fileName) is damaged; do not start this node from it: replace the member"
            )
        }
        return list
    }

    /// Blocks; durable when it returns.
    func write(in path: String) throws(ConfigurationError) {
        try DataDirectory.replace(Self.fileName, in: path, with: body)
    }

    private var body: String {
        entries.reduce("version 1\nrevision \(revision)\n") { text, entry in
            let founders = entry.founders.map { " \($0.replica) \($0.node)" }.joined()
            return text
                + "replica \(entry.keyspace) \(entry.isLive ? "live" : "unused") \(entry.replica)\(founders)\n"
                + (entry.startRevision > .initial ? "start \(entry.startRevision.rawValue)\n" : "")
                + (entry.startsClosed ? "starts closed\n" : "")
        }
    }
}

extension ReplicaList.Entry {
    /// nil if the node is to have no replica.
    init?(of placement: Placement, on node: NodeID, isLive: Bool = false) {
        guard let own = placement.replica(on: node), own.state != .retired else { return nil }
        self.init(
            keyspace: placement.keyspace, replica: own.id, founders: placement.founders,
            isLive: isLive, startRevision: Revision(Int64(placement.startRevision)),
            startsClosed: placement.origin != .writes)
    }
}
