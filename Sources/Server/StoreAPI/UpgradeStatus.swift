import Primitives
import RecordModel

/// The cluster level and the level that each member offers (docs/operations/upgrades.md).
package struct UpgradeStatus: Sendable {
    package var level: ClusterLevel
    /// An operator keeps the level from rising.
    package var isHeld: Bool
    package var members: [MemberLevel]

    package init(level: ClusterLevel, isHeld: Bool, members: [MemberLevel]) {
        self.level = level
        self.isHeld = isHeld
        self.members = members
    }
}

package struct MemberLevel: Sendable {
    package var id: NodeID
    /// Empty until the member has started.
    package var name: String
    /// nil: not connected to this node.
    package var offered: ClusterLevel?

    package init(id: NodeID, name: String, offered: ClusterLevel?) {
        self.id = id
        self.name = name
        self.offered = offered
    }
}
