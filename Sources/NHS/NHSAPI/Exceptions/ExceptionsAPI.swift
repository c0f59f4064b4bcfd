import AccessModel
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel

/// The lists of prescriptions that need somebody's attention (docs/reference/eps-exceptions.md).
struct ExceptionsAPI: FHIRFacade {
    static let path = "/prescription-exceptions"
    static let scopes = ["spine/eps.prescriber:ODS", "spine/eps.dispenser:ODS"]
    static let counts = 1...200
    private static let defaultCount = 50

    private struct Query: Sendable {
        var reader: ExceptionReader
        var kinds = Set(PrescriptionException.Kind.allCases)
        var withAcknowledged = false
        var count = defaultCount
        /// What follows the list's prefix in the first key of the page.
        var start: Bytes = []
    }

    let base: String
    let service = NHSService.eps
    let mount = path
    let contentType = "application/json"

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        switch (request.method, request.path.filter { !$0.isEmpty }) {
        case ("GET", ["exceptions"]):
            return FacadeOperation("eps-exceptions") {
                let query: Query = try Self.query(of: request)
                return { store, _ in try await Self.list(query, store) }
            }
        case ("POST", ["acknowledge"]):
            return FacadeOperation("eps-acknowledge", isWrite: true) {
                try Self.requireAnyRole(request)
                try request.requireNoQuery(.invalidValue)
                try request.requireMediaType(["application/json"], .invalidValue)
                return {
                    try await Self.acknowledge(JSONValue(body: $1, .notWellFormed), request, $0)
                }
            }
        default:
            throw ServiceError(
                .notFound, "The operations are GET /exceptions and POST /acknowledge")
        }
    }

    func response(for error: any Error) -> FacadeResponse {
        ServiceError(error, invalid: .invalidValue).response(
            system: "https://fhir.nhs.uk/CodeSystem/Spine-ErrorOrWarningCode")
    }

    // MARK: Requests

    private static func requireAnyRole(_ request: FacadeRequest) throws(ServiceError) {
        guard
            request.grant.isAdministrator
                || request.grant.services.prescriptions.contains(where: { $0 != .tracker })
        else { throw denial("ODS-CODE") }
    }

    private static func denial(_ code: String) -> ServiceError {
        ServiceError(
            .accessDenied,
            "This request needs the scope or role \(SubscriptionRight.prescriptions(of: [code]))")
    }

    private static func reader(_ code: String, _ request: FacadeRequest) throws(ServiceError)
        -> ExceptionReader
    {
        guard ServiceGrant.isOrganisation(code) else {
            throw ServiceError(.invalidValue, "The organisation \(quoted(code)) is not an ODS code")
        }
        let isMember: Bool = request.holds(.prescriptions(of: [code]))
        guard isMember || request.grant.isAdministrator else { throw denial(code) }
        return ExceptionReader(organisation: code, isMember: isMember)
    }

    private static func kind(_ name: some StringProtocol) throws(ServiceError)
        -> PrescriptionException.Kind
    {
        guard let kind = PrescriptionException.Kind(rawValue: String(name)) else {
            let all = PrescriptionException.Kind.allCases.map(\.rawValue).joined(separator: ", ")
            throw ServiceError(.invalidValue, "The kind \(quoted(name)) is not one of \(all)")
        }
        return kind
    }

    private static func query(of request: FacadeRequest) throws -> Query {
        try requireAnyRole(request)
        var query = Query(reader: .init(organisation: ExceptionKey.everybody, isMember: false))
        var seen: Set<String> = []
        for (name, value) in request.query {
            func invalid(_ rule: String) -> ServiceError {
                ServiceError(.invalidValue, "The parameter \(quoted(name)) \(rule)")
            }
            guard seen.insert(name).inserted else { throw invalid("is repeated") }
            switch name {
            case "organisation": query.reader = try reader(value, request)
            case "kind":
                query.kinds = Set(
                    try value.split(separator: ",", omittingEmptySubsequences: false).map(kind))
            case "acknowledged":
                guard let flag = Bool(value) else { throw invalid("must be true or false") }
                query.withAcknowledged = flag
            case "_count":
                guard let count = Int(value), counts.contains(count) else {
                    throw invalid("must be from \(counts.lowerBound) to \(counts.upperBound)")
                }
                query.count = count
            case "page":
                guard let start = Hex.decode(value), ExceptionKey.Row(start) != nil else {
                    throw invalid("must be the next of an earlier response")
                }
                query.start = start
            default: throw invalid("is not one of organisation, kind, acknowledged, _count, page")
            }
        }
        guard seen.contains("organisation") || request.grant.isAdministrator else {
            throw ServiceError(.missingValue, "The parameter organisation must be supplied")
        }
        return query
    }

    // MARK: Operations

    private static func list(_ query: Query, _ store: ResourceStore) async throws -> FacadeResponse
    {
        // Before the rows, so that a complete list has all that the keepers had found by then.
        let isComplete: Bool = await isCaughtUp(store.serviceCaller)
        let (rows, next) = try await rows(query, store.serviceCaller)
        var entries: [JSONValue] = []
        if !rows.isEmpty {
            let reviews = try await store.reviews(
                of: Array(Set(rows.map(\.id))), by: store.exceptionStandard())
            entries = rows.compactMap { row in
                reviews.first { $0.id == row.id }?.entry(
                    row, for: query.reader, withAcknowledged: query.withAcknowledged, store)
            }
        }
        let body: JSONValue = ["exceptions": .array(entries), "complete": .bool(isComplete)]
        let warning: JSONValue =
            "The list may lack exceptions: the server is still examining the prescriptions, cannot reach all their records, or has been restored and not yet released"
        return FacadeResponse(
            200,
            body.with("next", next.map { .string(Hex.encode($0)) })
                .with("warning", isComplete ? .none : .some(warning)))
    }

    private static func rows(_ query: Query, _ caller: ServiceCaller) async throws
        -> (rows: [ExceptionKey.Row], next: Bytes?)
    {
        let prefix: Bytes = ExceptionKey.list(of: query.reader.organisation, isAcknowledged: nil)
        var rows: [ExceptionKey.Row] = []
        for isAcknowledged in query.withAcknowledged ? [false, true] : [false] {
            let part = ExceptionKey.list(
                of: query.reader.organisation, isAcknowledged: isAcknowledged)
            let ranges: [Bytes] =
                query.kinds.count == PrescriptionException.Kind.allCases.count
                ? [part]
                : PrescriptionException.Kind.allCases.filter(query.kinds.contains).map {
                    part + ExceptionKey.part(for: $0)
                }
            for range in ranges {
                let first: Bytes = prefix + query.start
                guard first.starts(with: range) || first.lexicographicallyPrecedes(range) else {
                    continue
                }
                let start = Bytes(first.starts(with: range) ? first.dropFirst(range.count) : [])
                let reply = try await ExceptionRequest(.rows, keys: range, start).send(by: caller)
                for key in ExceptionRequest.keys(in: reply.first?.array ?? []) {
                    guard let row = ExceptionKey.Row(key) else { continue }
                    guard rows.count < query.count else {
                        return (rows, Bytes(key.dropFirst(prefix.count)))
                    }
                    rows.append(row)
                }
            }
        }
        return (rows, nil)
    }

    private static func isCaughtUp(_ caller: ServiceCaller) async -> Bool {
        let isApart: Bool = caller.base(of: NHSService.pds) != caller.base(of: NHSService.eps)
        // PDS's keeper writes the rows in EPS's base, whose one round in this request must therefore begin later.
        for service in (isApart ? [NHSService.pds] : []) + [NHSService.eps] {
            let replies = try? await ExceptionRequest(.status).send(to: service, by: caller)
            guard replies?.allSatisfy({ $0 == true }) == true else { return false }
        }
        return true
    }

    private static func acknowledge(
        _ body: JSONValue, _ request: FacadeRequest, _ store: ResourceStore
    ) async throws -> FacadeResponse {
        guard let text = body["prescriptionId"]?.string, let name = body["kind"]?.string,
            let code = body["organisation"]?.string, body.object?.members.count == 3
        else {
            throw ServiceError(
                .invalidValue,
                "The body must be an object with exactly the strings prescriptionId, kind and organisation"
            )
        }
        guard let id = PrescriptionID(text) else {
            throw PrescriptionID.invalid(text, .invalidValue)
        }
        store.noteWrite(about: "Task/\(id.taskID)")
        let (kind, reader) = (try kind(name), try reader(code, request))
        let standard: ExceptionStandard = try await store.exceptionStandard()
        // As in `ExceptionWriter`, it ends with a review that needs no write.
        try await store.transact { () -> Void? in
            var review = try await store.reviews(of: [id], by: standard)[0]
            guard review.acknowledge(kind, by: reader, store) else {
                throw ServiceError(
                    .notFound, "The list of \(code) has no exception \(name) for \(id.text)")
            }
            guard let update = review.update() else { return () }
            _ = try await store.serviceCaller.execute(update)
            return nil
        }
        let issue: JSONValue = ["severity": "information", "code": "informational"]
        return FacadeResponse(200, ["resourceType": "OperationOutcome", "issue": [issue]])
    }
}
