import Primitives
import RecordModel

/// Something is wrong at a member, and writes stop until it is mended or an operator says so: etcd's
/// `AlarmMember`, and why it was raised.
package struct Alarm: Hashable, Sendable {
    /// With etcd's numbers.
    package enum Kind: UInt8, Sendable, CaseIterable {
        case noSpace = 1
        case corrupt = 2

        package var set: AlarmSet { self == .noSpace ? .noSpace : .corrupt }
        /// As etcd prints it.
        package var name: String { self == .noSpace ? "NOSPACE" : "CORRUPT" }
    }

    package enum Cause: UInt8, Sendable {
        /// An operator, or what watches over the cluster from outside.
        case request = 0
        /// `--quota-backend-bytes`.
        case quota = 1
        /// `--disk-reserve-bytes`. It ends by itself when there is room again.
        case disk = 2
        /// The member's copy of a keyspace is wrong, and another member's takes its place.
        case rebuild = 3
        /// Members hold different data, and no majority agrees.
        case dispute = 4
        /// How `disk` is stored. Only the groups that cannot do without the member refuse writes.
        case fullMember = 5
        /// A group snapshot does not fit on the member's disk. Its other replicas carry on.
        case snapshot = 6
    }

    /// 0: of no one member.
    package var member: NodeID
    package var kind: Kind
    package var cause: Cause

    /// What a majority holds is safe to go on with.
    package var stopsWrites: Bool {
        cause != .rebuild && cause != .fullMember && cause != .snapshot
    }

    package init(member: NodeID, kind: Kind, cause: Cause) {
        self.member = member
        self.kind = kind
        self.cause = cause
    }
}

package enum AlarmChange: Hashable, Sendable {
    case raise(Alarm)
    /// - Parameter cause: an alarm that was raised for another one stays; nil ends any.
    case clear(member: NodeID, Alarm.Kind, raisedBy: Alarm.Cause? = nil)
}

/// Why a change of the alarms is not known to hold.
package enum AlarmFailure: Error, Hashable, Sendable {
    case node(NodeError)
    /// Group 0 has it. These keyspaces have not taken it yet, and will once they can.
    case notTaken([KeyspaceID])
}
