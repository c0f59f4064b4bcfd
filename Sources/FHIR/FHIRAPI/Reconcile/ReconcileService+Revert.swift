import AccessControl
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
            let versions = try VersionRow.decodeAll(Bytes(request.row))
            guard versions.count == 1, request.expectedModRevision >= 0 else {
                throw EtcdError.malformed("the request must hold one version of a record")
            }
            let key = versions[0].key
            try SecuredStore(access).requireWritePermission(on: key, context)
            let earlier: Record? =
                if case .put(let record) = versions[0].kind { record } else { nil }
            var step = try Reversion(
                key, to: earlier,
                over: request.expectedModRevision > 0 ? Revision(request.expectedModRevision) : nil)
            (step.base, step.vacating) = (request.base, request.vacating.map { Bytes($0) })
            return try await withDatabase(context) { base -> Spine_V1_RevertResponse in
                let db = base.passingHolds
                var response = Spine_V1_RevertResponse()
                if !request.checkOnly {
                    let outcome = try await db.audited(as: "revert") { try await $0.revert(step) }
                    (response.written, response.duplicate) = (
                        outcome == .written, outcome == .duplicate
                    )
                } else if earlier == nil {
                    response.referrers = try await db.referrers(of: key).map { Data($0) }
                } else {
                    response.duplicate = try await db.wouldDuplicate(step)
                }
                return response
            }
        }
    }
}
