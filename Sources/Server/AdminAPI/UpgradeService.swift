import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import WireProtocol

/// `spine.v1.Upgrade` (docs/operations/upgrades.md).
package struct UpgradeService: StoreService {
    package let store: any Store

    package init(store: any Store) { self.store = store }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Upgrade.status: method { _ in .success(()) },
            MethodPath.Upgrade.hold: method { await store.holdLevel($0) },
            MethodPath.Upgrade.finalize: method { await store.finalizeLevel($0) },
        ]
    }

    /// Makes the change, and responds with the state after it.
    private func method(
        _ change: @escaping @Sendable (RequestContext) async -> Result<Void, UpgradeFailure>
    ) -> RPCMethod {
        unary(Spine_V1_UpgradeRequest.self) { _, call in
            Task {
                switch await change(call.context(.system)) {
                case .failure(.node(let error)): return call.fail(error)
                case .failure(.notOffered(let level, let members)):
                    return call.fail(Self.refusal(level, members))
                case .success: break
                }
                switch await store.upgradeStatus(call.context(.system)) {
                case .failure(let error): call.fail(error)
                case .success(let state): call.succeed(Spine_V1_UpgradeResponse(state))
                }
            }
        }
    }

    private static func refusal(
        _ level: ClusterLevel, _ members: [MemberLevel]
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
    fileprivate init(_ state: UpgradeStatus) {
        self.init()
        level = UInt32(state.level.rawValue)
        held = state.isHeld
        members = state.members.map { known in
            var member = Spine_V1_UpgradeMember()
            member.id = known.id.rawValue
            member.name = known.name
            member.supportedLevel = UInt32(known.offered?.rawValue ?? 0)
            return member
        }
    }
}
