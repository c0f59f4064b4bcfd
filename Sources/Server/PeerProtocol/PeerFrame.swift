import MultiRaft
import Primitives
import RecordModel

/// What nodes say to each other over a peer connection (docs/formats/peer-protocol.md). A
/// connection carries frames one way: from the node that dialled.
package enum PeerFrame: Hashable, Sendable {
    /// First frame of a connection: who speaks, and to whom it believes it speaks.
    case hello(PeerHello)
    /// In place of `hello`: the rest of the connection is HTTP/2 with forwarded calls.
    case forwarding(PeerHello)
    /// In place of `hello`: the receiver relays the rest of the connection.
    case tunnel(TunnelRequest)
    /// The `hello` of a connection that runs through a tunnel.
    case relayed(PeerHello)
    case links(LinkReport)
    /// What the sender's groups say to the receiver's, and its commands for leaders there.
    case batch(NodeMessages)
    case leases(LeaseTraffic)
    case snapshot(SnapshotMessage)
    case membership(MembershipTraffic)
    /// What replicas compare, as `RecordStore` encodes it (`IntegrityMessage`).
    case integrity(Bytes)
    case probe(PeerProbe)
}

package struct PeerHello: Hashable, Sendable {
    package var cluster: ClusterID
    package var from: NodeID
    package var to: NodeID
    /// The sender's data directory.
    package var fromDirectory: UInt64
    /// The receiver's, as the sender knows it; 0: it knows none.
    package var toDirectory: UInt64
    /// What leader leases of the receiver may count on (`RaftSettings.promiseNanoseconds`).
    package var promise: UInt64
    /// The cluster level that the sender knows, sent as the protocol version.
    package var level: ClusterLevel
    package init(
        cluster: ClusterID, from: NodeID, to: NodeID, fromDirectory: UInt64, toDirectory: UInt64,
        promise: UInt64, level: ClusterLevel = .oldest
    ) {
        self.level = level
        self.cluster = cluster
        self.from = from
        self.to = to
        self.fromDirectory = fromDirectory
        self.toDirectory = toDirectory
        self.promise = promise
    }
}

extension PeerFrame {
    /// The version of a request for the roster. A hello adds one for each cluster level after the first, so a
    /// release that does not support the cluster's level refuses it.
    package static let version: UInt16 = 10
    /// The versions that this program decodes in a hello. Release 0.5.0 uses the lowest until it has learned the
    /// cluster's level, so the probe that follows decides whether a peer is too old.
    package static let versions = version...(version + ClusterLevel.latest.rawValue - 1)
    package static let headerBytes = 9
    /// A frame's bytes after the header. Larger than the largest append message.
    package static let bodyBytesMax = 192 << 20

    /// Header and body: body length (u32), CRC-32C of kind and body (u32), kind (u8), body.
    package func encoded() -> Bytes {
        var writer = ByteWriter(reserving: estimatedBytes)
        writer.write(UInt32(0))
        writer.write(UInt32(0))
        writer.write(kindByte)
        encodeBody(into: &writer)
        let body = writer.count - Self.headerBytes
        precondition(body <= Self.bodyBytesMax, "peer frame of \(body) bytes")
        writer.overwrite(UInt32(body), at: 0)
        var crc = CRC32C()
        writer.bytes.withUnsafeBytes { crc.update(UnsafeRawBufferPointer(rebasing: $0[8...])) }
        writer.overwrite(crc.value, at: 4)
        return writer.bytes
    }

    /// - Parameters:
    ///   - kind: the header's last byte.
    ///   - body: what follows it; its checksum has been verified.
    package init(kind: UInt8, body: ArraySlice<UInt8>) throws(DecodingFailure) {
        var reader = ByteReader(body)
        switch kind {
        case 1, 17, 18, 19:
            // First in every version, so that one can always be told from another.
            let version = try reader.read(UInt16.self, "version")
            guard Self.versions.contains(version) else {
                throw .unsupportedVersion(UInt64(version))
            }
            let hello = PeerHello(
                cluster: ClusterID(try reader.read("cluster")),
                from: NodeID(try reader.read("from")), to: NodeID(try reader.read("to")),
                fromDirectory: try reader.read("fromDirectory"),
                toDirectory: try reader.read("toDirectory"),
                promise: try reader.read("promise"),
                level: ClusterLevel(version - Self.version + 1))
            switch kind {
            case 1: self = .hello(hello)
            case 17: self = .forwarding(hello)
            case 18:
                let target = NodeID(try reader.read("target"))
                let address = try reader.read(UInt8.self, "address")
                self = .tunnel(TunnelRequest(hello: hello, target: target, address: address))
            default: self = .relayed(hello)
            }
        case 2: self = .batch(try NodeMessages(from: &reader))
        case 3: self = .leases(try LeaseTraffic(from: &reader))
        case 4: self = .snapshot(try SnapshotMessage(from: &reader))
        case 5:
            let message = Bytes(try reader.readLengthPrefixed("integrity"))
            self =
                message.first == PeerProbe.kind
                ? .probe(try PeerProbe(decoding: message)) : .integrity(message)
        case 16: self = .membership(try MembershipTraffic(from: &reader))
        case 20: self = .links(try LinkReport(from: &reader))
        default:
            throw .invalid(field: "kind", offset: 0)
        }
        try reader.expectEnd()
    }

    private var kindByte: UInt8 {
        switch self {
        case .hello: 1
        case .batch: 2
        case .leases: 3
        case .snapshot: 4
        case .integrity, .probe: 5
        case .membership: 16
        case .forwarding: 17
        case .tunnel: 18
        case .relayed: 19
        case .links: 20
        }
    }

    private var estimatedBytes: Int {
        switch self {
        case .hello, .forwarding, .tunnel, .relayed, .links, .membership, .probe: return 64
        case .batch(let batch): return batch.estimatedBytes
        case .leases(let traffic): return traffic.estimatedBytes
        case .snapshot(let message): return message.estimatedBytes
        case .integrity(let message): return 20 + message.count
        }
    }

    private func encodeBody(into writer: inout ByteWriter) {
        switch self {
        case .tunnel(let request):
            PeerFrame.hello(request.hello).encodeBody(into: &writer)
            writer.write(request.target.rawValue)
            writer.write(request.address)
        case .links(let report): report.encode(into: &writer)
        case .hello(let hello), .forwarding(let hello), .relayed(let hello):
            writer.write(Self.version + hello.level.rawValue - 1)
            writer.write(hello.cluster.rawValue)
            writer.write(hello.from.rawValue)
            writer.write(hello.to.rawValue)
            writer.write(hello.fromDirectory)
            writer.write(hello.toDirectory)
            writer.write(hello.promise)
        case .batch(let batch): batch.encode(into: &writer)
        case .leases(let traffic): traffic.encode(into: &writer)
        case .snapshot(let message): message.encode(into: &writer)
        case .integrity(let message): writer.writeLengthPrefixed(message)
        case .probe(let probe): writer.writeLengthPrefixed(probe.encoded())
        case .membership(let traffic): traffic.encode(into: &writer)
        }
    }
}
