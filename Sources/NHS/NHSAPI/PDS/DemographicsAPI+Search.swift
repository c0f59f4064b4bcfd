import AccessModel
import FHIRSearch
import FHIRServer
import NHSRecords
import NHSStore
import RecordModel

extension DemographicsAPI {
    func search(_ call: Call) throws -> FacadeOperation.Handler {
        let query = try PatientQuery(call.request.query)
        let modeMax = call.mode == .application ? 1 : PatientQuery.resultsMax
        let most = query.resultsMax ?? modeMax
        guard most <= modeMax else {
            throw ServiceError(
                .invalidValue,
                "Application-restricted access allows only _max-results=1. More results need the scope or role spine/pds.worker",
                status: 403)
        }
        return { store, _ in
            let now = Int64(clamping: store.now)
            let matches = try await store.read {
                try Self.matches(query, most: most, at: now, in: $0)
            }
            let entries: [Entry] = matches.map { record, score -> Entry in
                Entry(
                    url: "\(call.request.base)/Patient/\(record.number)", score: Self.text(score),
                    resource: record.text(for: .search(at: now), store))
            }
            return FacadeResponse(200, text: Self.bundle(entries, store))
        }
    }

    /// The surviving records of the matches, the best first.
    private static func matches(
        _ query: PatientQuery, most: Int, at now: Int64, in view: FacadeView
    ) throws -> [(
        record: PatientRecord, score: Double
    )] {
        var best: [String: (record: PatientRecord, score: Double)] = [:]
        do {
            try view.trace(query.trace, at: now) { patient, label, score in
                guard score == 1 || !query.isExact, label != .veryRestricted,
                    let record = try PatientRecord.surviving(patient, in: view),
                    // A superseded record must not give away the address of its restricted successor.
                    record.confidentiality
                        <= (query.trace.usesLocation ? .unrestricted : .restricted)
                else { return true }
                if score > best[record.number]?.score ?? 0 { best[record.number] = (record, score) }
                return best.count <= most
            }
        } catch let error as SearchError where error.kind == .tooCostly {
            throw ServiceError(
                .tooManyMatches,
                "The search has too many candidates. Narrow the name or the birth date")
        }
        guard best.count <= most else {
            throw ServiceError(
                .tooManyMatches, "More than \(most) patients match. Add or narrow search parameters"
            )
        }
        return best.values.sorted { ($1.score, $0.record.number) < ($0.score, $1.record.number) }
    }

    /// Four decimals, rounded down so that only an exact match shows 1.
    private static func text(_ score: Double) -> String {
        score == 1 ? "1" : "\(min(9_999, (score * 10_000 + 1e-6).rounded(.down)) / 10_000)"
    }
}
