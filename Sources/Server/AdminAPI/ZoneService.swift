import Consensus
import MultiRaft
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import WireProtocol

/// `spine.v1.Zones` as this node serves it (docs/operations/zones.md).
package struct ZoneService: StoreService {
    package let store: any Store

    package init(store: any Store) {
        self.store = store
    }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Zones.get: unary(Spine_V1_ZonesRequest.self) { _, call in
                answer(call) { .success(()) }
            },
            MethodPath.Zones.require: unary(Spine_V1_RequireZonesRequest.self, require),
            MethodPath.Zones.prefer: unary(Spine_V1_PreferZoneRequest.self) { wire, call in
                let zone = wire.zone.isEmpty ? ZoneID.unknown : ZoneID(naming: wire.zone)
                answer(call) { await store.change(.preferZone(zone), call.context(.system)) }
            },
            MethodPath.Zones.override: unary(Spine_V1_OverrideZonesRequest.self) {
                wire, call in
                answer(call) {
                    await store.overrideZoneRule(wire.overridden, call.context(.system))
                }
            },
        ]
    }

    private func require(
        _ wire: Spine_V1_RequireZonesRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        guard let zones = UInt8(exactly: wire.zones), Int(zones) <= Membership.votersMax else {
            throw .malformed(
                "cannot require \(wire.zones) zones: give at most \(Membership.votersMax), or "
                    + "0 to derive the number from the members' zones")
        }
        answer(call) {
            await store.change(.requireZones(zones == 0 ? nil : zones), call.context(.system))
        }
    }

    /// Does what was asked for, and says how things stand then.
    private func answer(
        _ call: ServiceCall,
        after change: @escaping @Sendable () async -> Result<Void, MembershipFailure>
    ) {
        Task {
            switch await change() {
            case .failure(.refused(let refusal)): return call.fail(EtcdError(refusal))
            case .failure(.node(let error)): return call.fail(error)
            case .success: break
            }
            switch await store.zones(call.context(.system)) {
            case .failure(let error): call.fail(error)
            case .success(let report): call.succeed(Spine_V1_ZonesResponse(report))
            }
        }
    }
}

extension Spine_V1_ZonesResponse {
    fileprivate init(_ report: ZoneReport) {
        self.init()
        members = report.members.map { seat in
            var member = Spine_V1_ZoneMember()
            member.id = seat.member.id.rawValue
            member.name = seat.member.name
            member.zone = seat.member.zone
            member.isLearner = seat.member.isLearner
            member.answers = seat.answers
            return member
        }
        wanted = UInt32(report.policy.zonesMin ?? 0)
        preferred = report.preferred
        inForce = UInt32(report.rule.zonesMin)
        overridden = report.rule.isOverridden
        waiting = report.isWaiting
        assured = UInt32(report.zonesAssured)
    }
}
