import FHIRDatabase
import FHIRSearch
import Foundation
import Primitives
import RPC
import SwiftProtobuf
import WireProtocol

/// These change no resource, so the role `recovery` needs no permissions on keys.
extension ReconcileService {
    var listHolds: RPCMethod {
        onBase(Spine_V1_ListHoldsRequest.self, needsKeys: false) { request, db in
            let partition = max(request.partition, 1)
            let page = try await db.holdPage(
                in: Int(partition), after: Bytes(request.after),
                on: request.resource.isEmpty ? nil : request.resource)
            var response = Spine_V1_ListHoldsResponse()
            response.found.partition = partition
            response.found.holds = page.holds.map { hold in
                .with { ($0.key, $0.value) = (Data(hold.key), Data(hold.value)) }
            }
            if let next = page.next {
                response.next = request
                response.next.partition = UInt32(next.partition)
                response.next.after = Data(next.after)
            }
            return response
        }
    }

    var placeHolds: RPCMethod {
        changingHolds(as: "place-hold") { try await $0.placeHolds($1, in: $2) }
    }
    var clearHolds: RPCMethod {
        changingHolds(as: "clear-hold") { try await $0.clearHolds($1, in: $2) }
    }

    private func changingHolds(
        as interaction: String,
        _ change: @escaping @Sendable (Database, [RecoveryHold], Int) async throws -> Void
    ) -> RPCMethod {
        onBase(Spine_V1_RecoveryHolds.self, needsKeys: false) { request, db in
            let holds = request.holds.compactMap {
                RecoveryHold(key: Bytes($0.key), value: Bytes($0.value))
            }
            guard Set(holds.map(\.key)).count == request.holds.count,
                holds.count <= RecoveryHold.batchMax
            else {
                throw FHIRFailure(
                    .invalidRequest, .value,
                    "the request must have at most \(RecoveryHold.batchMax) holds, each with its own key $hold/Type/id/REVISION"
                )
            }
            try await db.audited(as: interaction) {
                try await change($0, holds, Int(max(request.partition, 1)))
            }
            return Spine_V1_ChangeHoldsResponse()
        }
    }
}
