import WireProtocol

/// Something is wrong at a member, and writes are refused meanwhile.
public struct ClusterAlarm: Hashable, Sendable {
    public enum Kind: String, Hashable, Sendable {
        /// Too little room: only what gives space back is done.
        case noSpace = "NOSPACE"
        /// Members hold different data.
        case corrupt = "CORRUPT"
    }
    /// 0: no one member.
    public var member: UInt64
    public var kind: Kind

    public init(member: UInt64, kind: Kind) {
        self.member = member
        self.kind = kind
    }
}

extension SpineClient {
    /// The alarms that are active.
    public func alarms() async throws(SpineError) -> [ClusterAlarm] {
        let response = try await call(
            MethodPath.Maintenance.alarm, Etcdserverpb_AlarmRequest(),
            Etcdserverpb_AlarmResponse.self, repetition: .harmless)
        return response.alarms.compactMap(ClusterAlarm.init)
    }

    /// Ends an alarm whose cause is gone; one whose cause is not comes back. Ending what is not there does
    /// nothing.
    public func endAlarm(_ alarm: ClusterAlarm) async throws(SpineError) {
        var request = Etcdserverpb_AlarmRequest()
        request.action = .deactivate
        request.memberID = alarm.member
        request.alarm = alarm.kind == .noSpace ? .nospace : .corrupt
        _ = try await call(
            MethodPath.Maintenance.alarm, request, Etcdserverpb_AlarmResponse.self,
            repetition: .harmless)
    }
}

extension ClusterAlarm {
    fileprivate init?(_ wire: Etcdserverpb_AlarmMember) {
        switch wire.alarm {
        case .nospace: self.init(member: wire.memberID, kind: .noSpace)
        case .corrupt: self.init(member: wire.memberID, kind: .corrupt)
        case .none, .UNRECOGNIZED: return nil
        }
    }
}
