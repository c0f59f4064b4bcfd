import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import JSON
import NIOHTTP1
import Primitives
import RecordModel

/// The channel and criteria of a Subscription that this server can serve (FHIR R4 subscription.html, "REST Hook").
struct RestHook: Sendable {
    private static let headerBytesMax = 8_192
    /// These frame the request or describe its body.
    private static let reservedHeaders: Set = [
        "connection", "content-encoding", "content-length", "content-type", "expect", "host",
        "keep-alive", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade",
    ]
    private static let payloadTypes = [
        "application/fhir+json", "application/json", "application/fhir+xml", "application/xml",
    ]
    private static let eventPayloadTypes = ["application/cloudevents+json", "application/json"]

    let type: String
    /// nil if the criteria are a search.
    let topic: SubscriptionTopic?
    /// Set if the notifications are those of the backport, which include deletions.
    let changes: ChangeTopic?
    let endpoint: Endpoint
    let filters: [QueryItem]
    private let headers: HTTPHeaders
    /// A media type; nil for notifications without a body.
    private let payload: String?
    private let timeout: Duration?

    /// - Throws: 422 with the cause. It never quotes a header's value or the URL's path, which may hold secrets.
    init(_ subscription: JSONObject, _ settings: FHIRServerSettings) throws(FHIRFailure) {
        let channel = subscription["channel"]
        guard channel?["type"]?.string == "rest-hook" else {
            throw Self.failure("channel.type", "only rest-hook is supported", .notSupported)
        }
        guard let endpoint = channel?["endpoint"]?.string.flatMap({ Endpoint($0) }) else {
            throw Self.failure(
                "channel.endpoint",
                "it must be an http or https URL of at most \(Endpoint.bytesMax) ASCII characters, "
                    + "without credentials or a fragment")
        }
        guard settings.subscriptions.allows(host: endpoint.host, port: endpoint.port) else {
            throw Self.failure(
                "channel.endpoint",
                "\(endpoint.authority) is not allowed; the operator lists hosts with --fhir-subscription-hosts",
                .businessRule)
        }
        self.endpoint = endpoint
        headers = try Self.headers(channel?["header"])
        let options = try BackportOptions(subscription)
        timeout = options.timeout
        changes = ChangeTopic.isNamed(by: subscription) ? try ChangeTopic(options) : nil
        let criteria = changes?.search ?? subscription["criteria"]?.string ?? ""
        topic = try settings.topic(for: criteria)
        if changes == nil { try options.checkWithoutTopic(hasEvents: topic != nil) }
        let isRequired: Bool = topic != nil || changes != nil || options.content == .fullResource
        let mediaType: String? = try Self.payload(
            channel?["payload"] ?? (isRequired ? JSONValue.null : JSONValue?.none),
            among: topic == nil ? Self.payloadTypes : Self.eventPayloadTypes)
        // R4's own empty notification has no body.
        payload = changes == nil && options.content == .empty ? nil : mediaType
        if subscription["end"] != nil, SubscriptionExpiry.end(of: subscription) == nil {
            throw Self.failure("end", "it must be an instant such as 2030-03-01T09:30:00Z")
        }
        if let topic {
            (type, filters) = (topic.type, [])
            return
        }
        type = String(criteria.prefix { $0 != "?" })
        guard ResourceType.all.contains(type) else {
            throw Self.failure(
                "criteria",
                "it must begin with a resource type, as in Observation?code=1975-2, or be the topic \(ChangeTopic.url)"
            )
        }
        do {
            filters = try RequestTarget.items(criteria.drop { $0 != "?" }.dropFirst())
            for item in filters { try Conditions.checkNotBlank(item) }
        } catch {
            throw Self.failure("criteria", error.diagnostics)
        }
    }

    /// - Throws: 422 if the criteria are at fault.
    func search(in view: SearchView) throws -> Search {
        var search = Search(view, types: [type])
        do {
            for item in filters where try !search.addFilter(item.name, item.value) {
                throw Self.failure(
                    "criteria", "'\(item.name)' is not a parameter that filters \(type)")
            }
        } catch let error as SearchError where error.kind == .forbidden {
            throw FHIRFailure(wrapping: error)
        } catch let error as SearchError where error.kind != .indexing {
            throw Self.failure("criteria", error.message)
        }
        // The subscriber's own search then names them. A payload must not go beyond the criteria.
        if isPingOnly { search.includeDoubts() }
        return search
    }

    private var isPingOnly: Bool { payload == nil && changes == nil }

    /// For the client that stores the Subscription, because a notification cannot tell of a resource outside the criteria.
    var caveatOnCodes: String? {
        let modifiers: [String] = [":below", ":above", ":in", ":not-in"]
        let comparisons: [Substring] = ["ss", "sb", "in", "ni"]
        let isSilent: Bool = filters.contains { (item: QueryItem) -> Bool in
            if item.name == "_filter" {
                return item.value.split(separator: " ").contains { comparisons.contains($0) }
            }
            let isNested: Bool =
                item.name.hasPrefix("_has:") || item.name.utf8.contains(UInt8(ascii: "."))
            return (isNested || !isPingOnly) && modifiers.contains { item.name.hasSuffix($0) }
        }
        return isSilent
            ? "A code that the terminology cannot judge counts as outside a set, and no notification tells of it. Search with the criteria regularly"
            : nil
    }

    /// The notification that only tells the subscriber to search; nil if the channel has a payload.
    var ping: HookRequest? {
        payload == nil
            ? HookRequest(
                method: .POST, endpoint: endpoint, headers: headers, body: [], timeout: timeout)
            : nil
    }

    func notification(of resource: Resource, _ marks: NotifiedMarks) throws(FHIRFailure)
        -> HookRequest
    {
        if let ping { return ping }
        let path = "\(resource.key.type)/\(resource.key.id)"
        return try request(
            .PUT, endpoint.appending(path), marks.added(toResource: resource.rendered),
            about: resource.version)
    }

    /// R4 defines none, so this is the counterpart of the `PUT`: what the subscriber needs to keep its copy right.
    func notification(ofRemoval key: Bytes) -> HookRequest {
        ping
            ?? HookRequest(
                method: .DELETE, endpoint: endpoint.appending(String(decoding: key, as: UTF8.self)),
                headers: headers, body: [], timeout: timeout)
    }

    /// - Parameter change: nil for a handshake or a heartbeat.
    func notification(_ status: SubscriptionStatus, of change: SubscriptionStatus.Change? = nil)
        throws(FHIRFailure) -> HookRequest
    {
        try request(
            .POST, endpoint, status.notification(of: change, changes?.content ?? .empty),
            about: change?.version ?? status.subscription.version)
    }

    private func request(
        _ method: HTTPMethod, _ endpoint: Endpoint, _ resource: JSONValue,
        about version: RecordVersion
    ) throws(FHIRFailure) -> HookRequest {
        let payload: String = payload ?? Self.payloadTypes[0]
        // Only a Binary can have larger content. It keeps its marker.
        let documents = (version.content.map(NamedDocument.all) ?? []).filter {
            $0.bytes <= DocumentText.wholeBytesMax
        }
        var slots: DocumentSlots? = documents.isEmpty ? nil : DocumentSlots()
        let resource: JSONValue = slots?.reserving(documents, in: resource) ?? resource
        let body: [UInt8]
        do {
            body =
                payload.hasSuffix("xml")
                ? try FHIRXML.write(resource, pretty: false) : resource.serialized()
        } catch {
            throw Self.failure(
                "channel.payload",
                "\(String(decoding: version.key, as: UTF8.self))/_history/\(version.modRevision) is invalid and has no XML form; "
                    + "change the payload to JSON")
        }
        var headers = headers
        headers.add(name: "Content-Type", value: "\(payload); charset=utf-8")
        return HookRequest(
            method: method, endpoint: endpoint, headers: headers, body: body, timeout: timeout,
            unfetched: slots?.text(body))
    }

    /// CloudEvents' HTTP binding, in structured mode.
    func notification(ofEvent event: JSONValue) -> HookRequest {
        var headers = headers
        if let payload { headers.add(name: "Content-Type", value: "\(payload); charset=utf-8") }
        return HookRequest(
            method: .POST, endpoint: endpoint, headers: headers, body: event.serialized(),
            timeout: timeout)
    }

    private static func headers(_ element: JSONValue?) throws(FHIRFailure) -> HTTPHeaders {
        var headers = HTTPHeaders()
        guard let element else { return headers }
        guard let lines = element.array, element.serialized().count <= headerBytesMax else {
            throw failure(
                "channel.header", "it must be an array of at most \(headerBytesMax) bytes")
        }
        for (number, line) in lines.enumerated() {
            let text = line.string ?? ""
            let name = text.prefix { $0 != ":" }
            // RFC 9110 sections 5.1 and 5.5.
            guard text.utf8.allSatisfy({ (0x20...0x7E).contains($0) || $0 == 0x09 }),
                !name.isEmpty, name.count < text.count,
                name.allSatisfy({ $0.isLetter || $0.isNumber || "!#$%&'*+-.^_`|~".contains($0) })
            else {
                throw failure(
                    "channel.header[\(number)]", "it must be 'Name: value' in printable ASCII")
            }
            guard !reservedHeaders.contains(name.lowercased()) else {
                throw failure("channel.header[\(number)]", "\(name) is reserved for the server")
            }
            let value = text.dropFirst(name.count + 1).drop(while: \.isWhitespace)
            headers.add(name: String(name), value: String(value))
        }
        return headers
    }

    private static func payload(_ element: JSONValue?, among types: [String]) throws(FHIRFailure)
        -> String?
    {
        guard let element else { return nil }
        let parts = (element.string ?? "").lowercased().filter { $0 != " " }.split(separator: ";")
        guard let type = parts.first.map(String.init), types.contains(type),
            parts.dropFirst().allSatisfy({ $0 == "charset=utf-8" || $0 == "fhirversion=4.0" })
        else {
            throw failure(
                "channel.payload", "it must be one of \(types.joined(separator: ", "))",
                .notSupported)
        }
        return type
    }

    static func failure(
        _ element: String, _ reason: String, _ code: FHIRFailure.IssueCode = .value
    ) -> FHIRFailure {
        FHIRFailure(
            422, code, "Subscription.\(element): \(reason)", expression: "Subscription.\(element)")
    }
}
