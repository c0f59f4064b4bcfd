import MultiRaft
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import WireProtocol

/// `spine.v1.Clocks` (docs/operations/clocks.md).
package struct ClockService: StoreService {
    package let store: any Store

    package init(store: any Store) { self.store = store }

    package var methods: [String: RPCMethod] {
        let get = unary(Spine_V1_ClocksRequest.self) { _, call in
            var response = Spine_V1_ClocksResponse()
            response.members = store.clocks(call.context(.system)).map { report in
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
