import FHIRCore
import FHIRDatabase
import FHIRSchema
import FHIRSearch
import JSON

extension FHIRService {
    /// `$everything`: the records of a patient, a group's patients or all patients, or an encounter's compartment. Each
    /// page includes the shared resources that it refers to.
    func everything(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(
            only: Paging.names.union(ResultShape.names).union([
                "_total", "_type", "_since", "start", "end",
            ]))
        return try await searchset(
            .everything(call.type ?? "", id: call.id), call.queryItems(), call.request)
    }

}
