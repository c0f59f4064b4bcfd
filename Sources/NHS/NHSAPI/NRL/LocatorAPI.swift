import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import NHSRecords
import Primitives
import RecordModel

/// The National Record Locator's producer or consumer API (docs/reference/nrl.md): routes, access and headers.
struct LocatorAPI: FHIRFacade {
    let side: ServiceGrant.Locator.Side
    let base: String
    let service = NHSService.nrl
    let mount: String
    let contentType = "application/fhir+json;version=1"

    init(side: ServiceGrant.Locator.Side, base: String) {
        self.base = base
        self.side = side
        mount = "/record-locator/\(side)/FHIR/R4"
    }

    /// A request whose caller and headers have been checked.
    struct Call: Sendable {
        let request: FacadeRequest
        let requestID: String
        let side: ServiceGrant.Locator.Side
        /// The ODS code for which the caller acts.
        let organisation: String
        /// The pointer types that it may use; nil for all.
        let types: Set<String>?

        func require(type: String) throws(ServiceError) {
            guard types?.contains(type) == false else { return }
            throw ServiceError(
                .accessDenied,
                "The credentials for \(organisation) do not cover this pointer type. It must be listed after ?type= in the scope or role spine/nrl.\(side):\(organisation)"
            )
        }

        /// Decided by the id alone, so that it does not reveal whether another organisation's pointer exists.
        func requireOwn(_ id: String) throws(ServiceError) {
            guard Pointer.owner(ofID: id) != organisation else { return }
            throw ServiceError(
                .accessDenied,
                "The pointer \(quoted(id)) does not belong to \(organisation). It needs its custodian's ODS code, in the request's header and in the scope or role spine/nrl.producer:ODS-CODE"
            )
        }
    }

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        let path = request.path.filter { !$0.isEmpty }
        let name = path.count > 1 ? path[1] : nil
        let id = name == "_search" ? nil : name
        func operation(
            _ verb: String, isWrite: Bool = false,
            _ prepare: @escaping @Sendable (Call) throws -> FacadeOperation.Handler
        ) -> FacadeOperation {
            let resource = id.flatMap { ResourceID.isValid($0) ? "DocumentReference/\($0)" : nil }
            return FacadeOperation(
                "nrl-\(side.rawValue)-\(verb)", isWrite: isWrite, resource: resource
            ) {
                let call = try call(request, id: id)
                if verb != "search" || request.method == "POST" {
                    try request.requireNoQuery(.badRequest)
                }
                if request.method == "POST" || request.method == "PUT" {
                    try request.requireMediaType(
                        ["application/fhir+json", "application/json"], .badRequest)
                }
                return try prepare(call)
            }
        }
        if path.first == "DocumentReference", path.count <= 2 {
            switch (request.method, name, id, side) {
            case ("GET", nil, _, _), ("POST", "_search", _, _): return operation("search", search)
            case ("GET", _, let id?, _): return operation("read") { try read(id, $0) }
            case ("POST", nil, _, .producer): return operation("create", isWrite: true, create)
            case ("PUT", _, let id?, .producer):
                return operation("update", isWrite: true) { try update(id, $0) }
            case ("DELETE", _, let id?, .producer):
                return operation("delete", isWrite: true) { try delete(id, $0) }
            default:
                throw ServiceError(
                    .badRequest, "The \(side) API does not support \(quoted(request.method)) here",
                    status: request.method == "HEAD" ? 405 : 400)
            }
        }
        throw ServiceError(
            .notFound,
            "This API has only /DocumentReference, /DocumentReference/_search and /DocumentReference/ID"
        )
    }

    func response(for error: any Error) -> FacadeResponse {
        let isAboutResource = (error as? FHIRFailure)?.expression != nil
        return ServiceError(error, invalid: isAboutResource ? .notWellFormed : .badRequest)
            .response(system: "https://fhir.nhs.uk/CodeSystem/Spine-ErrorOrWarningCode")
    }

    static func key(_ id: String) -> Bytes { Bytes("DocumentReference/\(id)".utf8) }

    static func notFound(_ id: String) -> ServiceError {
        ServiceError(.notFound, "There is no pointer \(quoted(id))")
    }

    private func call(_ request: FacadeRequest, id: String?) throws(ServiceError) -> Call {
        let (isOpen, held) = (request.grant.isUnrestricted, request.grant.services.locators)
        var needed: String { "This request needs the scope or role spine/nrl.\(side):" }
        guard isOpen || held.contains(where: { side == .producer || $0.side == side }) else {
            throw ServiceError(.accessDenied, needed + "ODS-CODE", status: 401)
        }
        let requestID = try request.requestID(missing: .badRequest, invalid: .badRequest)
        guard let organisation = request.header("NHSD-End-User-Organisation-ODS"),
            ServiceGrant.isOrganisation(organisation)
        else {
            throw ServiceError(
                .badRequest,
                "The header NHSD-End-User-Organisation-ODS must hold an ODS code of 3 to 10 capitals and digits"
            )
        }
        let own = held.filter { $0.organisation == organisation }
        let grants = own.filter { $0.side == side }
        guard isOpen || !grants.isEmpty else {
            // The description has this code only for a producer's create and search.
            let isConsumerOnly = side == .producer && !own.isEmpty && id == nil
            throw ServiceError(
                isConsumerOnly ? .accessDeniedLevel : .accessDenied, needed + organisation)
        }
        if let id, !ResourceID.isValid(id) {
            throw ServiceError(
                .badRequest, "\(quoted(id)) is not an id: 1 to 64 letters, digits, - and .")
        }
        let coversAll = isOpen || grants.contains { $0.types == nil }
        return Call(
            request: request, requestID: requestID, side: side, organisation: organisation,
            types: coversAll ? nil : Set(grants.flatMap { $0.types ?? [] }))
    }
}
