import SwiftProtobuf
import WireProtocol

/// The cluster level, which decides the formats that members may use, and each member's support for it.
public struct UpgradeStatus: Hashable, Sendable {
    public struct Member: Hashable, Sendable {
        public var id: UInt64
        /// Empty until the member has started once.
        public var name: String
        /// The highest level that its release and flags allow; nil when it is unreachable.
        public var supportedLevel: Int?
    }

    public var level: Int
    /// An operator keeps the level from rising, so that members can be rolled back.
    public var isHeld: Bool
    public var members: [Member]
}

extension SpineClient {
    public func upgradeStatus() async throws(SpineError) -> UpgradeStatus {
        try await upgrade(MethodPath.Upgrade.status)
    }

    /// Keeps the cluster level from rising until ``finalizeUpgrade()``.
    public func holdUpgrade() async throws(SpineError) -> UpgradeStatus {
        try await upgrade(MethodPath.Upgrade.hold)
    }

    /// Ends a hold and raises the cluster level, after which no member can be rolled back. Fails and
    /// changes nothing while a member is older or unreachable.
    public func finalizeUpgrade() async throws(SpineError) -> UpgradeStatus {
        try await upgrade(MethodPath.Upgrade.finalize)
    }

    private func upgrade(_ path: String) async throws(SpineError) -> UpgradeStatus {
        let wire = try await call(
            path, Spine_V1_UpgradeRequest(), Spine_V1_UpgradeResponse.self, repetition: .harmless)
        return UpgradeStatus(
            level: Int(wire.level), isHeld: wire.held,
            members: wire.members.map {
                UpgradeStatus.Member(
                    id: $0.id, name: $0.name,
                    supportedLevel: $0.supportedLevel == 0 ? nil : Int($0.supportedLevel))
            })
    }
}
