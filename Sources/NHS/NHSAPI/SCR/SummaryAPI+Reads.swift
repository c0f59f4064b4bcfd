import FHIRCore
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords
import NHSStore

extension SummaryAPI {
    /// The latest summary's UUID, with the permission. A GP system needs both before an upload.
    func latest(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        let number = try SummaryQuery.latest(request.query)
        return { store, _ in
            let record = try await store.read(hints: ReadHints(patient: number)) {
                try SummaryRecord(number: number, in: $0)
            }
            let entries = try record.discloseLatest(base: request.base, through: store)
            let bundle: JSONValue = [
                "resourceType": "Bundle", "id": .string(store.newID()), "type": "searchset",
                "total": entries.isEmpty ? 0 : 1,
            ]
            return FacadeResponse(200, bundle.with("entry", items: entries))
        }
    }

    func read(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        let (number, id) = try SummaryQuery.summary(request.query)
        return { store, _ in
            let record = try await store.read(hints: ReadHints(patient: number)) {
                try SummaryRecord(number: number, in: $0)
            }
            guard let bundle = try await record.discloseSummaries(including: id, through: store)
            else {
                let now = Moment.instant(microseconds: store.now)
                return FacadeResponse(
                    200, Summary.emptySearchset(id: store.newID(), timestamp: now))
            }
            return FacadeResponse(200, bundle)
        }
    }
}
