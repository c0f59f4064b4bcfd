import AccessControl
import FHIRCore
import FHIRDatabase
import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import StoreAPI
import WireProtocol

extension ReconcileService {
    var revert: RPCMethod {
        method(Spine_V1_RevertRequest.self, needsKeys: false) { request, context in
            var (version, step) = try reversion(request.row, request.expectedModRevision, context)
            var keys: Set = [version.key]
            for other in request.others {
                let (next, further) = try reversion(other.row, other.expectedModRevision, context)
                guard keys.insert(next.key).inserted, keys.count <= RecordLimits.writesMax else {
                    throw EtcdError.malformed(
                        "the request must have at most \(RecordLimits.writesMax) records, each once"
                    )
                }
                step.add(further)
            }
            (step.base, step.vacating) = (request.base, request.vacating.map { Bytes($0) })
            return try await withDatabase(context) { base -> Spine_V1_RevertResponse in
                let db = base.passingHolds
                var response = Spine_V1_RevertResponse()
                if !request.checkOnly {
                    let outcome = try await db.audited(as: "revert") { try await $0.revert(step) }
                    (response.written, response.duplicate) = (
                        outcome == .written, outcome == .duplicate
                    )
                } else if version.kind == .deletion {
                    response.referrers = try await db.referrers(of: version.key).map { Data($0) }
                } else if let holders = try await db.obstacles(to: step) {
                    (response.duplicate, response.referrers) = (true, holders.map { Data($0) })
                }
                return response
            }
        }
    }

    private func reversion(
        _ row: Data, _ expected: Int64, _ context: RequestContext
    ) throws -> (
        RecordVersion, Reversion
    ) {
        let versions = try VersionRow.decodeAll(Bytes(row))
        guard versions.count == 1, let version = versions.first, expected >= 0 else {
            throw EtcdError.malformed("the request must hold one version of a record")
        }
        try SecuredStore(access).requireWritePermission(on: version.key, context)
        let earlier: Record? = if case .put(let record) = version.kind { record } else { nil }
        return (
            version,
            try Reversion(
                version.key, to: earlier, over: expected > 0 ? Revision(expected) : nil,
                rules: rules)
        )
    }
}
