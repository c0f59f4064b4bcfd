import MultiRaft
import Primitives
import WireProtocol

extension MemberUsage {
    /// A petabyte. Sums of sizes cannot overflow below it.
    private static let bytesMax: UInt64 = 1 << 50

    init(_ wire: Spine_V1_MemberMeasurement) {
        func amount(_ value: Double) -> Double { value.isFinite ? max(0, value) : 0 }
        self.init(NodeID(wire.memberID))
        (cores, coresUsed) = (amount(wire.cores), amount(wire.coresUsed))
        (applyBusy, hasStalled) = (amount(wire.applyBusy), wire.hasStalled_p)
        diskTotalBytes = min(wire.diskTotalBytes, Self.bytesMax)
        diskFreeBytes = min(wire.diskFreeBytes, Self.bytesMax)
        isShortOfSpace = wire.shortOfSpace
        replicas = wire.replicas.map {
            Replica(
                GroupID($0.group), bytes: min($0.bytes, Self.bytesMax),
                requestsPerSecond: amount($0.requestsPerSecond),
                entriesPerSecond: amount($0.entriesPerSecond),
                leaderTerm: $0.leaderTerm == 0 ? nil : Term($0.leaderTerm))
        }
    }

    var wire: Spine_V1_MemberMeasurement {
        var wire = Spine_V1_MemberMeasurement()
        (wire.memberID, wire.cores, wire.coresUsed) = (node.rawValue, cores, coresUsed)
        (wire.applyBusy, wire.hasStalled_p) = (applyBusy, hasStalled)
        (wire.diskTotalBytes, wire.diskFreeBytes) = (diskTotalBytes, diskFreeBytes)
        wire.shortOfSpace = isShortOfSpace
        wire.replicas = replicas.map { replica in
            var wire = Spine_V1_ReplicaMeasurement()
            (wire.group, wire.bytes) = (replica.group.rawValue, replica.bytes)
            wire.requestsPerSecond = replica.requestsPerSecond
            wire.entriesPerSecond = replica.entriesPerSecond
            wire.leaderTerm = replica.leaderTerm?.rawValue ?? 0
            return wire
        }
        return wire
    }
}
