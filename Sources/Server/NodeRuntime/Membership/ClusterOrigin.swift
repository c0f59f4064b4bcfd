import MultiRaft
import PeerProtocol
import Primitives
import WireProtocol

/// How this node came into its cluster: from the flags at its first start, or from the members that it
/// joined. Kept in `DATA-DIR/origin` (docs/formats/data-directory.md); from then on the flags that speak
/// of the cluster's beginning mean nothing, as in etcd.
package struct ClusterOrigin: Hashable, Sendable {
    static let fileName = "origin"
    private static let removedFileName = "removed"

    var cluster: ClusterID
    var node: NodeID
    /// Of `--name`: two nodes must not take turns on one directory.
    var name: String
    var idleGroups: Int
    /// The voters of every group's first configuration, ascending. A node that joined is none of
    /// them.
    var founders: [NodeID]
    /// Where members were found then. Group 0 says where they are now.
    var members: [ClusterMember]
    /// The node joined as a storage member, and has no replica of `default` or `fhir`.
    var isStorage = false

    /// Of a cluster that begins with these flags.
    init(founding configuration: NodeConfiguration) {
        cluster = configuration.clusterID
        node = configuration.ownID
        name = configuration.name
        idleGroups = configuration.idleGroups
        members = configuration.initialCluster.map { member in
            ClusterMember(
                configuration.nodeID(of: member), role: .voter,
                addresses: member.peerURLs.map(\.description))
        }.sorted { $0.node < $1.node }
        founders = members.map(\.node)
    }

    init(joining roster: ClusterRoster, as node: NodeID, name: String) {
        cluster = roster.cluster
        self.node = node
        self.name = name
        idleGroups = Int(roster.idleGroups)
        founders = roster.founders
        members = roster.membership.members
        isStorage = roster.membership.member(node)?.isStorage ?? false
    }

    var isFounder: Bool { founders.contains(node) }

    // MARK: The members as they are now

    private static let addressesFileName = "addresses"

    /// Where the other members are, for a start that finds group 0 damaged; nil: nobody has changed them.
    static func addresses(in path: String) throws(ConfigurationError) -> [ClusterMember]? {
        // One that is damaged is as good as none.
        try DataDirectory.readFile("\(path)/\(addressesFileName)").flatMap(parse)?.members
    }

    /// Blocks; durable when it returns.
    func writeAddresses(of membership: Membership, in path: String) throws(ConfigurationError) {
        var book = self
        book.members = membership.members
        try DataDirectory.replace(Self.addressesFileName, in: path, with: book.body)
    }

    // MARK: On disk

    /// - Returns: nil when the directory has none, as at a first start.
    static func read(
        in path: String, from fileName: String = fileName
    ) throws(ConfigurationError) -> ClusterOrigin? {
        if let text = try DataDirectory.readFile("\(path)/\(removedFileName)") {
            let why = text.split(separator: "\n").first.map(String.init) ?? "it was removed"
            throw ConfigurationError(
                "\(why). It cannot rejoin with this ID. Add it as a new member, with an empty "
                    + "data directory: \(Replacement.addition)")
        }
        guard let text = try DataDirectory.readFile("\(path)/\(fileName)") else { return nil }
        guard let origin = parse(text) else {
            throw ConfigurationError(
                "--data-dir \(path): the file \(fileName) is damaged; do not start this node "
                    + "from it: move the directory aside and check the disk")
        }
        return origin
    }

    /// Blocks; durable when it returns.
    func write(in path: String, as fileName: String = fileName) throws(ConfigurationError) {
        try DataDirectory.replace(fileName, in: path, with: body)
    }

    /// Every later start is refused with this reason. Blocks.
    static func markRemoved(in path: String, why: String) throws(ConfigurationError) {
        try DataDirectory.replace(removedFileName, in: path, with: why + "\n")
    }

    private var body: String {
        var body = """
            version 1
            cluster \(cluster)
            member \(node)
            idle-groups \(idleGroups)
            name \(name)

            """
        if isStorage { body += "storage 1\n" }
        for founder in founders { body += "founder \(founder)\n" }
        for member in members {
            body +=
                (["address", "\(member.node)"] + member.addresses).joined(separator: " ") + "\n"
        }
        return body
    }

    /// nil: not what `body` wrote.
    private static func parse(_ text: String) -> ClusterOrigin? {
        var numbers: [Substring: UInt64] = [:]
        var name = ""
        var founders: [NodeID] = []
        var members: [ClusterMember] = []
        for line in text.split(separator: "\n") {
            let words = line.split(separator: " ", omittingEmptySubsequences: false)
            guard words.count >= 2 else { return nil }
            switch words[0] {
            case "name": name = String(line.dropFirst("name ".count))
            case "founder": founders.append(NodeID(UInt64(words[1], radix: 16) ?? 0))
            case "address":
                members.append(
                    ClusterMember(
                        NodeID(UInt64(words[1], radix: 16) ?? 0), role: .voter,
                        addresses: words[2...].map(String.init)))
            case "idle-groups": numbers[words[0]] = UInt64(words[1])
            default: numbers[words[0]] = UInt64(words[1], radix: 16)
            }
        }
        guard numbers["version"] == 1, let cluster = numbers["cluster"],
            let member = numbers["member"], let idleGroups = numbers["idle-groups"],
            let checksum = numbers["crc32c"], !founders.isEmpty
        else { return nil }
        var origin = ClusterOrigin(
            cluster: ClusterID(cluster), node: NodeID(member), name: name,
            idleGroups: Int(clamping: idleGroups), founders: founders, members: members)
        origin.isStorage = numbers["storage"] == 1
        let body = origin.body
        let expected = CRC32C.checksum(Array(body.utf8))
        return checksum == UInt64(expected)
            && text == body + "crc32c \(String(expected, radix: 16))\n" ? origin : nil
    }

    private init(
        cluster: ClusterID, node: NodeID, name: String, idleGroups: Int, founders: [NodeID],
        members: [ClusterMember]
    ) {
        self.cluster = cluster
        self.node = node
        self.name = name
        self.idleGroups = idleGroups
        self.founders = founders
        self.members = members
    }

    /// The flags that still mean something.
    func check(_ configuration: NodeConfiguration) throws(ConfigurationError) {
        guard configuration.name == name else {
            throw ConfigurationError(
                "--data-dir \(configuration.dataDirectory) belongs to the member named \(name), and "
                    + "--name is \(configuration.name): two nodes must not share a directory")
        }
        guard configuration.idleGroups == 0 || configuration.idleGroups == idleGroups else {
            throw ConfigurationError(
                "--measure-idle-groups must be \(idleGroups), as when this cluster was created")
        }
    }
}

/// What an operator does about a member that lost its disk, or was removed.
enum Replacement {
    static let addition =
        "etcdctl member add NAME --peer-urls=URL, then start it with --initial-cluster-state existing "
        + "and the --initial-cluster that this prints, and with its --zone (docs/operations/membership.md)"

    static func steps(for member: NodeID) -> String {
        "replace it: run spinectl member replace \(member), and start it with an empty --data-dir and the "
            + "flags that this prints. With etcdctl: etcdctl member remove \(member), \(addition)"
    }

    /// Of a cluster's only member.
    static let restoration =
        "no other member has the lost data: restore the newest recovery point into a new "
        + "cluster (spinectl backup restore)"
}

extension ClusterOrigin {
    /// The membership until the first change.
    var founding: Membership { Membership(members: members) }
}
