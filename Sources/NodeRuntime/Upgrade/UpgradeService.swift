import Primitives
import RPC
import RecordModel
import WireProtocol

/// `spine.v1.Upgrade` (docs/upgrades.md).
package struct UpgradeService: Sendable {
    private let node: Node

    package init(node: Node) { self.node = node }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Upgrade.status: method { .success(()) },
            MethodPath.Upgrade.hold: method(node.holdLevel),
            MethodPath.Upgrade.finalize: method(node.finalizeLevel),
        ]
    }

    /// Makes the change, and responds with the state after it.
    private func method(
        _ change: @escaping @Sendable () async -> Result<Void, UpgradeFailure>
    ) -> RPCMethod {
        EtcdService(node: node).unary(Spine_V1_UpgradeRequest.self) { _, call in
            Task {
                switch await change() {
                case .failure(.node(let error)): return call.fail(error)
                case .failure(.notOffered(let level, let members)):
                    return call.fail(Self.refusal(level, members))
                case .success: break
                }
                switch await node.upgradeState(linearizable: true) {
                case .failure(let error): call.fail(error)
                case .success(let state): call.succeed(Spine_V1_UpgradeResponse(state))
                }
            }
        }
    }

    private static func refusal(
        _ level: ClusterLevel, _ members: [UpgradeState.Member]
    ) -> EtcdError {
        let reasons = members.map { member in
            "member \(member.id) \(member.name.isEmpty ? "" : "(\(member.name)) ")"
                + (member.offered.map { "supports level \($0)" } ?? "is unreachable")
        }
        return .precondition(
            "cannot raise the cluster to level \(level): \(reasons.joined(separator: ", ")); "
                + "first upgrade, start or remove each of them, or drop its --max-cluster-level")
    }
}

extension Spine_V1_UpgradeResponse {
    fileprivate init(_ state: UpgradeState) {
        self.init()
        level = UInt32(state.record.level.rawValue)
        held = state.record.isHeld
        members = state.members.map { known in
            var member = Spine_V1_UpgradeMember()
            member.id = known.id.rawValue
            member.name = known.name
            member.supportedLevel = UInt32(known.offered?.rawValue ?? 0)
            return member
        }
    }
}
