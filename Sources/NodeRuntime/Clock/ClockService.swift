import MultiRaft
import Primitives
import RPC
import WireProtocol

/// `spine.v1.Clocks` (docs/clocks.md).
package struct ClockService: Sendable {
    private let node: Node

    package init(node: Node) { self.node = node }

    package var methods: [String: RPCMethod] {
        let get = EtcdService(node: node).unary(Spine_V1_ClocksRequest.self) { _, call in
            var response = Spine_V1_ClocksResponse()
            response.members = node.clock.reports.map { report in
                var member = Spine_V1_MemberClock()
                member.id = report.member.rawValue
                member.offsetMicroseconds = report.offset
                member.alarm = report.isOutOfBounds
                return member
            }
            call.succeed(response)
        }
        return [MethodPath.Clocks.get: get]
    }
}
