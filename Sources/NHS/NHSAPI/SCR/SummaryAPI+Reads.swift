import FHIRCore
import FHIRServer
import JSON
import NHSRecords

extension SummaryAPI {
    /// The latest summary's UUID, with the permission. A GP system needs both before an upload.
    func latest(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        let number = try SummaryQuery.latest(request.query)
        return { store, _ in
            let record = try await store.read { try SummaryRecord(number: number, in: $0) }
            let (permission, latest) = (try record.permission(), try record.latest())
            // Without a summary there is no entry to carry the permission, and an empty result would invite an upload.
            guard latest != nil || permission == .ask else { throw SummaryPermission.denial }
            if let document = record.document {
                store.noteRead(document)
                if let consent = record.consent { store.noteRead(consent) }
            }
            let bundle: JSONValue = [
                "resourceType": "Bundle", "id": .string(store.newID()), "type": "searchset",
                "total": latest == nil ? 0 : 1,
            ]
            let entries = latest?.entries(permission: permission, base: request.base) ?? []
            return FacadeResponse(200, bundle.with("entry", items: entries))
        }
    }

    func read(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        let (number, id) = try SummaryQuery.summary(request.query)
        return { store, _ in
            let record = try await store.read { try SummaryRecord(number: number, in: $0) }
            guard try record.permission() == .ask else { throw SummaryPermission.denial }
            guard let document = record.document, let summary = try record.latest()?.summary(),
                summary.isNamed(id)
            else {
                let now = Moment.instant(microseconds: store.now)
                return FacadeResponse(
                    200, Summary.emptySearchset(id: store.newID(), timestamp: now))
            }
            store.noteRead(document)
            return FacadeResponse(200, summary.searchset)
        }
    }
}
