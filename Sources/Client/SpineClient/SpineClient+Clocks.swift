import SwiftProtobuf
import WireProtocol

/// One member's wall clock, as measured by the member that responded.
public struct MemberClock: Hashable, Sendable {
    public var member: UInt64
    /// From the other voters' clocks; positive when it is ahead.
    public var offset: Duration
    /// No quorum of clocks agrees with this one.
    public var hasAlarm: Bool
}

extension SpineClient {
    /// The clocks of the reachable members; nil if the server is etcd.
    public func clocks() async throws(SpineError) -> [MemberClock]? {
        try await callWhereImplemented(
            MethodPath.Clocks.get, Spine_V1_ClocksRequest(), Spine_V1_ClocksResponse.self
        )?.members.map {
            MemberClock(
                member: $0.id, offset: .microseconds($0.offsetMicroseconds), hasAlarm: $0.alarm)
        }
    }
}
