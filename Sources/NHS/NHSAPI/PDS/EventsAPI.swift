import AccessModel
import Cryptography
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import FHIRValidation
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore

/// PDS change events and exceptions, after the Multicast Notification Service (docs/reference/pds.md): routes, errors and the events' form.
struct EventsAPI: TopicProvider {
    /// The same at every node, because receivers deduplicate by `source` and `id`.
    private static let source = "uk.nhs.personal-demographics-service"

    let base: String
    let service = NHSService.pds
    let mount = "/multicast-notification-service"
    let contentType = "application/json"

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        let path = request.path.filter { !$0.isEmpty }
        let id = path.count == 2 ? path[1] : nil
        func operation(_ name: String, _ handler: @escaping FacadeOperation.Handler)
            -> FacadeOperation
        {
            FacadeOperation(
                "pds-subscription-" + name, isWrite: request.method != "GET",
                resource: id.flatMap { ResourceID.isValid($0) ? "Subscription/\($0)" : nil }
            ) {
                guard
                    request.holds(.demographics)
                        || request.grant.services.prescriptions.contains(where: { $0 != .tracker })
                else { throw Self.denial(.demographics) }
                try Self.check(request, id: id)
                return handler
            }
        }
        switch (request.method, path.first, id) {
        case ("POST", "subscriptions", nil) where path.count == 1:
            return operation("create") { try await Self.write($1, id: nil, request, $0) }
        case ("GET", "subscriptions", nil) where path.count == 1:
            return operation("list") { store, _ in try await Self.list(request, store) }
        case ("GET", "subscriptions", let id?):
            return operation("read") { store, _ in try await Self.read(id, request, store) }
        case ("PUT", "subscriptions", let id?):
            return operation("update") { try await Self.write($1, id: id, request, $0) }
        case ("DELETE", "subscriptions", let id?):
            return operation("delete") { store, _ in try await Self.delete(id, request, store) }
        default:
            throw ServiceError(
                .notFound,
                "The operations are GET and POST /subscriptions, and GET, PUT and DELETE /subscriptions/ID"
            )
        }
    }

    static func denial(_ right: SubscriptionRight) -> ServiceError {
        ServiceError(.accessDenied, "This API needs the scope or role \(right)")
    }

    private static func check(_ request: FacadeRequest, id: String?) throws(ServiceError) {
        try request.requireNoQuery(.badRequest)
        if let id, !ResourceID.isValid(id) {
            throw ServiceError(.badRequest, "\(quoted(id)) is not a subscription ID")
        }
        if ["POST", "PUT"].contains(request.method) {
            try request.requireMediaType(
                ["application/fhir+json", "application/json"], .badRequest)
        }
    }

    func response(for error: any Error) -> FacadeResponse {
        func invalid(_ field: some StringProtocol, _ message: String) -> FacadeResponse {
            var errors = JSONObject()
            errors[String(field)] = .string(message)
            return FacadeResponse(400, ["validationErrors": .object(errors)])
        }
        if let fault = error as? EventSubscription.Invalid {
            return invalid(fault.field, fault.message)
        }
        guard let failure = error as? FHIRFailure else {
            let fault = ServiceError(error, invalid: .badRequest)
            return FacadeResponse(fault.status, ["errors": .string(fault.diagnostics)])
        }
        guard failure.status == 422 else {
            return FacadeResponse(failure.status, ["errors": .string(failure.diagnostics)])
        }
        let field = failure.expression?.split(separator: ".").dropFirst().first
        return invalid(field ?? "body", failure.diagnostics)
    }

    func topic(for criteria: String) throws(FHIRFailure) -> SubscriptionTopic? {
        guard criteria.hasPrefix(EventSubscription.criteriaPrefix) else { return nil }
        let wanted: EventSubscription.Criteria
        do { wanted = try EventSubscription.Criteria(criteria) } catch {
            throw FHIRFailure(422, .value, error.message, expression: "Subscription.criteria")
        }
        guard wanted.organisations.isEmpty else { return ExceptionEvents.topic(for: wanted) }
        return SubscriptionTopic(type: "Patient", right: wanted.right) {
            PatientIdentity.successorLink(in: $0) != nil || wanted.selects($0)
        } events: { change, root in
            try Self.events(of: change, for: wanted).map {
                try Self.cloudEvent($0, about: $1, of: change, root: root)
            }
        }
    }

    /// With the NHS number that each is about.
    private static func events(of change: ResourceChange, for wanted: EventSubscription.Criteria)
        -> [(PatientEvent, String)]
    {
        let restriction = change.patient?.restriction ?? .unrestricted
        let own = PatientEvent.all(
            id: change.id, previous: change.previous, written: change.written,
            latest: change.latest, restriction: restriction)
        var survivors: [String] = change.people.filter(\.changesRestriction).map(\.id)
        // The write that passed on the restriction may have been erased before its delivery.
        if change.isErasure, restriction != .unrestricted, let current = change.patient?.current {
            survivors = [current]
        }
        let numbers: [String] = [change.id] + survivors.filter { $0 != change.id }
        return numbers.filter { NHSNumber.isValid($0) }.flatMap { number in
            let person: PatientPast? = change.people.first { $0.id == number }
            // Nothing shows any more where an erased patient was registered.
            return wanted.delivered(
                of: number == change.id ? own : [.recordChange],
                wasSelected: change.isErasure || wanted.selects(person?.before),
                isSelected: wanted.selects(person?.after)
            ).map { ($0, number) }
        }
    }

    /// CloudEvents 1.0 in its JSON format. `versionid` is an extension attribute.
    private static func cloudEvent(
        _ event: PatientEvent, about number: String, of change: ResourceChange, root: String
    )
        throws(CryptoError) -> JSONValue
    {
        [
            "specversion": "1.0", "id": .string(try id(of: event, about: number, change)),
            "source": .string(source), "type": .string(event.rawValue),
            "time": .string(Moment.instant(microseconds: change.timestamp.microseconds)),
            "subject": .string(number),
            "dataref": .string("\(root)\(DemographicsAPI.path)/Patient/\(number)"),
            "versionid": .string("W/\"\(change.position.revision)\""),
        ]
    }

    /// The timestamp tells equal revisions of two clusters apart.
    private static func id(of event: PatientEvent, about number: String, _ change: ResourceChange)
        throws(CryptoError)
        -> String
    {
        try eventID(
            "\(event.rawValue) \(number) \(change.position.revision) \(change.position.subRevision) "
                + "\(change.timestamp.microseconds)")
    }

    /// A hash in the form of a version 4 UUID.
    static func eventID(_ name: String) throws(CryptoError) -> String {
        var bytes = Array(try Crypto.sha256(Array(name.utf8)).prefix(16))
        bytes[6] = bytes[6] & 0x0F | 0x40
        bytes[8] = bytes[8] & 0x3F | 0x80
        let digits = bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
        let groups: [Range<Int>] = [0..<4, 4..<6, 6..<8, 8..<10, 10..<16]
        return groups.map { group -> String in digits[group].joined() }.joined(separator: "-")
    }
}

extension FacadeRequest {
    func holds(_ right: SubscriptionRight) -> Bool {
        grant.isUnrestricted || right.isHeld(by: grant.services)
    }
}
