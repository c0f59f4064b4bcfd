import MultiRaft
import Primitives
import RecordModel

/// A member's cluster level and wall clock (docs/formats/peer-protocol.md, "Probes").
///
/// It travels as a kind of integrity message.
package struct PeerProbe: Hashable, Sendable {
    /// The highest level that the sender can follow.
    package var supported: ClusterLevel
    /// The highest level to which the sender agrees to raise the cluster (`--max-cluster-level`).
    package var offered: ClusterLevel
    /// The highest level that the sender knows to be committed.
    package var level: ClusterLevel
    /// Microseconds since 1970 on the sender's own wall clock.
    package var wallClock: UInt64
    package var isResponse: Bool
    /// The requester's incarnation and monotonic time in microseconds; a response repeats them.
    package var incarnation: UInt64
    package var requestedAt: UInt64
    /// One for each keyspace in a periodic request; otherwise empty.
    package var positions: [Position] = []
    /// The groups in which the sender's replica is quarantined. Sent only with positions.
    package var quarantined: [GroupID] = []
    /// In every probe of a sick member. The lists before it are then written even if empty.
    package var sickness: Sickness?
    /// Of the sender's groups that are changing theirs. Sent only with positions.
    package var voters: [VotersInForce] = []
    /// `SlowDiskDetector.latency`. In every probe of a member that has synced lately.
    package var syncMilliseconds: UInt32?

    /// How far the sender's replica of a group has come.
    package struct Position: Hashable, Sendable {
        package var group: GroupID
        package var commitIndex: LogIndex
        package var appliedIndex: LogIndex

        package init(group: GroupID, commitIndex: LogIndex, appliedIndex: LogIndex) {
            self.group = group
            self.commitIndex = commitIndex
            self.appliedIndex = appliedIndex
        }
    }

    package init(
        supported: ClusterLevel, offered: ClusterLevel, level: ClusterLevel, wallClock: UInt64,
        isResponse: Bool, incarnation: UInt64, requestedAt: UInt64
    ) {
        self.supported = supported
        self.offered = offered
        self.level = level
        self.wallClock = wallClock
        self.isResponse = isResponse
        self.incarnation = incarnation
        self.requestedAt = requestedAt
    }

    /// The first byte of the integrity message.
    static let kind: UInt8 = 0x80

    func encoded() -> Bytes {
        var writer = ByteWriter(reserving: 32)
        writer.write(Self.kind)
        for level in [supported, offered, level] { writer.write(level.rawValue) }
        writer.write(wallClock)
        writer.write(isResponse)
        writer.write(incarnation)
        writer.write(requestedAt)
        let hasTail = sickness != nil || !voters.isEmpty || syncMilliseconds != nil
        if !positions.isEmpty || hasTail { writer.writeVarint(UInt64(positions.count)) }
        for position in positions {
            writer.write(position.group.rawValue)
            writer.write(position.commitIndex.rawValue)
            writer.write(position.appliedIndex.rawValue)
        }
        if !positions.isEmpty && !quarantined.isEmpty || hasTail {
            writer.writeVarint(UInt64(quarantined.count))
            for group in quarantined { writer.write(group.rawValue) }
        }
        if hasTail { writer.write(sickness?.rawValue ?? 0) }
        if !voters.isEmpty || syncMilliseconds != nil { writer.writeVarint(UInt64(voters.count)) }
        for report in voters {
            writer.write(report.group.rawValue)
            writer.write(report.index.rawValue)
            for nodes in [report.incoming, report.outgoing] {
                writer.writeVarint(UInt64(nodes.count))
                for node in nodes { writer.write(node.rawValue) }
            }
            writer.write(report.zonesNeeded)
        }
        if let syncMilliseconds { writer.write(syncMilliseconds) }
        return writer.bytes
    }

    /// Later releases may append fields, which are skipped.
    init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        _ = try reader.read(UInt8.self, "kind")
        supported = ClusterLevel(try reader.read("supported"))
        offered = ClusterLevel(try reader.read("offered"))
        level = ClusterLevel(try reader.read("level"))
        wallClock = try reader.read("wallClock")
        isResponse = try reader.readBool("isResponse")
        incarnation = try reader.read("incarnation")
        requestedAt = try reader.read("requestedAt")
        // They are only displayed, so a probe without readable positions still counts.
        guard let positions = try? Self.readPositions(&reader) else { return }
        self.positions = positions
        guard let quarantined = try? Self.readGroups(&reader) else { return }
        if !positions.isEmpty { self.quarantined = quarantined }
        sickness = (try? reader.read(UInt8.self, "sickness")).flatMap(Sickness.init(rawValue:))
        guard let voters = try? Self.readVoters(&reader) else { return }
        self.voters = voters
        syncMilliseconds = try? reader.read(UInt32.self, "syncMilliseconds")
    }

    private static func readVoters(_ reader: inout ByteReader) throws(DecodingFailure)
        -> [VotersInForce]
    {
        var reports: [VotersInForce] = []
        for _ in 0..<(try reader.readCount("voters")) {
            reports.append(
                VotersInForce(
                    group: GroupID(try reader.read("group")),
                    index: LogIndex(try reader.read("index")),
                    incoming: try readNodes(&reader), outgoing: try readNodes(&reader),
                    zonesNeeded: try reader.read("zonesNeeded")))
        }
        return reports
    }

    private static func readNodes(_ reader: inout ByteReader) throws(DecodingFailure) -> [NodeID] {
        var nodes: [NodeID] = []
        for _ in 0..<(try reader.readCount("nodes")) {
            nodes.append(NodeID(try reader.read("node")))
        }
        return nodes
    }

    private static func readGroups(_ reader: inout ByteReader) throws(DecodingFailure) -> [GroupID]
    {
        var groups: [GroupID] = []
        for _ in 0..<(try reader.readCount("quarantined")) {
            groups.append(GroupID(try reader.read("group")))
        }
        return groups
    }

    private static func readPositions(_ reader: inout ByteReader) throws(DecodingFailure)
        -> [Position]
    {
        var positions: [Position] = []
        for _ in 0..<(try reader.readCount("positions")) {
            positions.append(
                Position(
                    group: GroupID(try reader.read("group")),
                    commitIndex: LogIndex(try reader.read("commitIndex")),
                    appliedIndex: LogIndex(try reader.read("appliedIndex"))))
        }
        return positions
    }
}
