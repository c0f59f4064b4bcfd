import SwiftProtobuf
import WireProtocol

/// In which availability zones the members stand, and what writes make of it.
public struct ClusterZones: Hashable, Sendable {
    public struct Member: Hashable, Sendable {
        public var id: UInt64
        /// Empty until the member has started once.
        public var name: String
        /// Empty when it was not told.
        public var zone: String
        public var isLearner: Bool
        /// A voter that has just answered.
        public var answers: Bool
    }

    public var members: [Member]
    /// In how many zones a write must be, as an operator has asked; nil: the members' zones decide.
    public var wanted: Int?
    /// Whose members lead while they can; nil: nobody is preferred.
    public var preferred: String?
    /// What all keyspaces hold to: zones in which a write must be before it is acknowledged. Below 2: any.
    public var inForce: Int
    /// Writes do not wait for the rule in force.
    public var isOverridden: Bool
    /// Writes wait for a zone now.
    public var isWaiting: Bool
    /// In how many zones every write that is acknowledged now is, at least.
    public var assured: Int
}

extension SpineClient {
    public func zones() async throws(SpineError) -> ClusterZones {
        try await zones(MethodPath.Zones.get, Spine_V1_ZonesRequest())
    }

    /// Says in how many zones a write must be before it is acknowledged.
    ///
    /// - Parameter count: nil: as many as it takes for it to outlive any one zone, where the voters stand in two
    ///   or more; 1: any.
    public func requireZones(_ count: Int?) async throws(SpineError) -> ClusterZones {
        guard let zones = UInt32(exactly: count ?? 0) else {
            throw SpineError(code: .invalidArgument, message: "\(count ?? 0) zones")
        }
        var request = Spine_V1_RequireZonesRequest()
        request.zones = zones
        return try await self.zones(MethodPath.Zones.require, request)
    }

    /// Has members of one zone lead while they can; nil: all are alike.
    public func preferZone(_ zone: String?) async throws(SpineError) -> ClusterZones {
        var request = Spine_V1_PreferZoneRequest()
        request.zone = zone ?? ""
        return try await zones(MethodPath.Zones.prefer, request)
    }

    /// Lets writes go on that wait for a zone, for an emergency; or, with `false`, has them wait again.
    public func overrideZoneRule(_ isOverridden: Bool) async throws(SpineError) -> ClusterZones {
        var request = Spine_V1_OverrideZonesRequest()
        request.overridden = isOverridden
        return try await zones(MethodPath.Zones.override, request)
    }

    private func zones(
        _ path: String, _ request: some SwiftProtobuf.Message
    ) async throws(SpineError) -> ClusterZones {
        ClusterZones(
            try await call(path, request, Spine_V1_ZonesResponse.self, repetition: .harmless))
    }
}

extension ClusterZones {
    fileprivate init(_ wire: Spine_V1_ZonesResponse) {
        self.init(
            members: wire.members.map { member in
                Member(
                    id: member.id, name: member.name, zone: member.zone,
                    isLearner: member.isLearner, answers: member.answers)
            },
            wanted: wire.wanted == 0 ? nil : Int(wire.wanted),
            preferred: wire.preferred.isEmpty ? nil : wire.preferred, inForce: Int(wire.inForce),
            isOverridden: wire.overridden, isWaiting: wire.waiting, assured: Int(wire.assured))
    }
}
