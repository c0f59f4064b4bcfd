import FHIRCore
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords

extension SummaryAPI {
    /// The latest summary's UUID, with the permission. A GP system needs both before an upload.
    func latest(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        let number = try SummaryQuery.latest(request.query)
        return { store, _ in
            let record = try await store.read { try SummaryRecord(number: number, in: $0) }
            let (permission, latest) = (
                try record.consents.permission(), try record.summaries().first
            )
            // Without a summary there is no entry to carry the permission, and an empty result would invite an upload.
            guard latest != nil || permission == .ask else { throw SummaryPermission.denial }
            if let document = latest.flatMap({ record.documents[$0.nhsNumber] }) {
                store.noteRead(document)
                for consent in record.consents.records.values { store.noteRead(consent) }
            }
            let bundle: JSONValue = [
                "resourceType": "Bundle", "id": .string(store.newID()), "type": "searchset",
                "total": latest == nil ? 0 : 1,
            ]
            let entries =
                latest?.entries(for: record.number, permission: permission, base: request.base)
                ?? []
            return FacadeResponse(
                200, bundle.with("entry", items: entries), headers: record.headers)
        }
    }

    func read(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        let (number, id) = try SummaryQuery.summary(request.query)
        return { store, _ in
            let record = try await store.read { try SummaryRecord(number: number, in: $0) }
            guard try record.consents.permission() == .ask else { throw SummaryPermission.denial }
            let summaries = try record.summaries().map { try $0.summary() }
            guard summaries.contains(where: { $0.isNamed(id) }) else {
                let now = Moment.instant(microseconds: store.now)
                return FacadeResponse(
                    200, Summary.emptySearchset(id: store.newID(), timestamp: now))
            }
            for document in summaries.compactMap({ record.documents[$0.nhsNumber] }) {
                store.noteRead(document)
            }
            let bundle = summaries[0].searchset(including: Array(summaries.dropFirst()))
            return FacadeResponse(
                200, store.shown(bundle, of: record.patient), headers: record.headers)
        }
    }
}
