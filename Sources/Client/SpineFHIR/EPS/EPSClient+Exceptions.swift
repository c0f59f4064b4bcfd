import NIOHTTP1

extension EPSClient {
    private static let subscriptions = "multicast-notification-service/subscriptions"

    /// Reads all pages of a list of exceptions. Check ``ExceptionList/isComplete``.
    public func exceptions(_ query: ExceptionQuery) async throws(FHIRError) -> ExceptionList {
        var list = try await exceptions(query, page: nil)
        var tokens: Set<String> = []
        while let token = list.nextPage {
            guard tokens.insert(token).inserted else { throw .missing("new page token") }
            let page = try await exceptions(query, page: token)
            list.exceptions += page.exceptions
            list.warnings = (list.warnings + page.warnings).withoutRepeats
            (list.isComplete, list.nextPage) = (list.isComplete && page.isComplete, page.nextPage)
        }
        return list
    }

    /// Reads one page of a list of exceptions.
    ///
    /// - Parameter page: nil for the first, and then ``ExceptionList/nextPage`` with the same query.
    public func exceptions(_ query: ExceptionQuery, page: String?) async throws(FHIRError)
        -> ExceptionList
    {
        let target = "prescription-exceptions/exceptions?" + query.encoded(page: page)
        return try ExceptionList(await client.send(.facade(.GET, target)))
    }

    /// Hides an exception from the organisation's default list and from the alert, until its cause changes.
    ///
    /// - Throws: `notFound` if it is not on that organisation's list.
    public func acknowledge(
        _ kind: PrescriptionException.Kind, of prescriptionID: String, by organisation: String
    ) async throws(FHIRError) {
        let body: FHIRJSON = [
            "prescriptionId": FHIRJSON(prescriptionID), "kind": FHIRJSON(kind.rawValue),
            "organisation": FHIRJSON(organisation),
        ]
        var request = Request.facade(.POST, "prescription-exceptions/acknowledge", body: body)
        (request.repetition, request.contentType) = (.guarded, "application/json")
        _ = try await client.send(request)
    }

    /// Has each later exception of these organisations posted to a webhook, as a ``PrescriptionExceptionEvent``.
    ///
    /// - Parameters:
    ///   - endpoint: a URL whose host the server's `--fhir-subscription-hosts` allows.
    ///   - headers: for each delivery, such as `Authorization: Bearer SECRET`.
    /// - Returns: the subscription's ID.
    /// - Throws: `conflict`, whose message has the ID, if the caller already has such a subscription. After
    ///   `outcomeUnknown`, call it again.
    public func subscribeToExceptions(
        of organisations: [String], endpoint: String, headers: [String] = []
    ) async throws(FHIRError) -> String {
        // Other characters would change the meaning of the criteria.
        guard !organisations.isEmpty,
            organisations.allSatisfy({ $0.wholeMatch(of: /[A-Za-z0-9]+/) != nil })
        else { throw .invalid("one or more ODS codes are needed, each of letters and digits") }
        let codes = organisations.joined(separator: ",")
        let channel: FHIRJSON = [
            "type": "rest-hook", "endpoint": FHIRJSON(endpoint),
            "payload": "application/cloudevents+json",
            "header": EPSElements.list(headers.map { FHIRJSON($0) }),
        ]
        let criteria = "eventType=\(PrescriptionExceptionEvent.type) AND organisation=\(codes)"
        let body: FHIRJSON = [
            "resourceType": "Subscription", "status": "requested",
            "reason": "Prescription exceptions", "criteria": FHIRJSON(criteria), "channel": channel,
        ]
        var request = Request.facade(.POST, Self.subscriptions, body: body)
        request.repetition = .never
        guard let id = try await client.send(request).body["id"].string else {
            throw .missing("subscription ID")
        }
        return id
    }

    /// Renews a subscription for 30 days. A token's subscription holds its events back after that time, until it is renewed.
    public func renewSubscription(_ id: String) async throws(FHIRError) {
        let target = "\(Self.subscriptions)/\(try URLText.id(id, "a subscription ID"))"
        var body: FHIRJSON = try await client.send(Request.facade(.GET, target)).body
        body["status"] = "requested"
        var request = Request.facade(.PUT, target, body: body)
        request.repetition = .guarded
        _ = try await client.send(request)
    }

    /// Ends a subscription, and drops its pending events.
    public func unsubscribe(_ id: String) async throws(FHIRError) {
        let name = try URLText.id(id, "a subscription ID")
        var request = Request.facade(.DELETE, "\(Self.subscriptions)/\(name)")
        request.repetition = .guarded
        _ = try await client.send(request)
    }
}

extension EPSMessage where Reply == EPSOutcome {
    /// Takes an issue from the pharmacy that holds it, so that another can download it. An issue that is partly supplied
    /// ends instead, and the reply's warnings name the items to prescribe again.
    ///
    /// - Parameters:
    ///   - pharmacy: the holder's ODS code. If another pharmacy holds the issue by now, the request is refused.
    ///   - reason: for the prescription's history.
    ///   - issue: from 1; nil for the one that the pharmacy holds.
    ///   - force: lets an administrator free it from a pharmacy that has not closed. First ask whether it was supplied.
    public static func free(
        _ prescriptionID: String, from pharmacy: String, reason: String, issue: Int? = nil,
        force: Bool = false
    ) -> Self {
        let holder = EPSElements.identifier("ods-organization-code", pharmacy)
        var parameters: [FHIRJSON] = [
            ["name": "group-identifier", "valueIdentifier": EPSElements.group(prescriptionID)],
            ["name": "pharmacy", "valueIdentifier": holder],
            ["name": "reason", "valueString": FHIRJSON(reason)],
        ]
        if let issue { parameters.append(["name": "issue", "valueInteger": FHIRJSON(issue)]) }
        if force { parameters.append(["name": "force", "valueBoolean": true]) }
        let body: FHIRJSON = ["resourceType": "Parameters", "parameter": FHIRJSON(parameters)]
        return Self(body: body, destination: .free) {
            EPSOutcome(response: $1.body, warnings: $1.warnings)
        }
    }
}

/// EPS has carried out an operation.
public struct EPSOutcome: Sendable {
    /// The server's OperationOutcome.
    public var response: FHIRJSON
    /// Show these to the user.
    public var warnings: [String]
}
