import RPC
import FHIRCore
import FHIRDatabase
import FHIRValidation
import JSON
import NIOCore
import Primitives
import ResourceLimits

/// Writes answers and failures in the format and the content coding that a request asks for.
struct ResponseEncoder {
    private static let notAcceptable = FHIRFailure(
        406, .notSupported,
        "Only application/fhir+json and application/fhir+xml of fhirVersion 4.0 are served")

    private let accept: [HeaderElement]
    private let coding: BodyEncoder
    /// nil if the client accepts neither format. Failures are then JSON.
    private var format: ResourceFormat?
    private var formatParameter: String?
    private var isPretty = false

    init(_ head: RequestHead) {
        coding = BodyEncoder(head)
        accept = HeaderElement.list(head.fields[.accept])
        let sent =
            head.hasBody ? head.fields[.contentType].map { HeaderElement($0) } : nil
        format = ResourceFormat(
            accept: accept, fallback: sent.flatMap { ResourceFormat($0) } ?? .json)
    }

    /// Applies `_format`, which overrides `Accept`, and `_pretty`.
    mutating func apply(_ parameters: [QueryItem]) {
        isPretty = parameters.contains { $0.name == "_pretty" && $0.value == "true" }
        formatParameter = parameters.last { $0.name == "_format" }?.value
        if let formatParameter { format = ResourceFormat(parameter: formatParameter) }
    }

    /// Refuses a request, before it is performed, if the client would accept no response to it.
    func checkAcceptable(_ request: FHIRRequest) throws(FHIRFailure) {
        guard format == nil, request.route != .smartConfiguration, !request.route.givesTable,
            !request.route.isContent
        else { return }
        if formatParameter == nil {
            if request.route.operation != nil, accept.contains(where: \.isNDJSON) { return }
            if request.route.carriesBinary(request.method) { return }
        }
        throw Self.notAcceptable
    }

    func takesStoredText(_ request: FHIRRequest) -> Bool {
        format == .json && !isPretty && !request.route.carriesBinary(.get)
    }

    /// Whether the response is the content of this Binary, and not the resource.
    func sendsContent(of binary: JSONValue, to request: FHIRRequest) -> Bool {
        if request.route.isContent { return true }
        return request.method == .get && request.route.carriesBinary(.get) && formatParameter == nil
            && !request.query.contains { ResultShape.names.contains($0.name) }
            && RawBinary.isPreferred(binary, by: accept)
    }

    /// The body of the response to a read, without a content coding.
    func encode(_ body: JSONValue, headers: inout MessageHeaders) throws(FHIRFailure) -> [UInt8] {
        guard let format else { throw Self.notAcceptable }
        headers[.contentType] = format.contentType
        guard format == .xml else { return json(body) }
        do { return try FHIRXML.write(body, pretty: isPretty) } catch { throw Self.noXML(error) }
    }

    private static func noXML(_ error: FHIRXMLError) -> FHIRFailure {
        FHIRFailure(
            406, .notSupported,
            "The response has no XML form; ask for application/fhir+json. \(error)")
    }

    /// Throws only for a request that changed nothing.
    func response(
        _ answer: FHIRAnswer, to request: FHIRRequest, memory: MemoryBudget,
        client: any FHIRConnection
    ) throws(FHIRFailure) -> ServerResponse {
        var headers = Self.headers(of: answer, base: request.base)
        if let stream = answer.stream {
            headers[.contentType] = stream.contentType
            if coding.acceptsGzip { headers[.contentEncoding] = "gzip" }
            var response = ServerResponse(status: answer.status, headers: headers)
            if !coding.isHead {
                response.body = stream.body(
                    isGzip: coding.acceptsGzip, memory: memory, client: client)
            }
            response.headers[.contentLength] = nil
            return response
        }
        if let text = answer.text {
            headers[.contentType] = ResourceFormat.json.contentType
            return coding.response(answer.status, headers, text)
        }
        guard let body = answer.body else {
            return ServerResponse(status: answer.status, headers: headers)
        }
        if let contentType = answer.contentType {
            headers[.contentType] = contentType
            return coding.response(answer.status, headers, json(body))
        }
        if format == nil, request.method == .get, request.route.carriesBinary(.get) {
            throw Self.notAcceptable
        }
        if format == .xml {
            do {
                return try xmlResponse(answer.status, headers, body)
            } catch {
                if request.method == .get || request.route.isSearchByPost {
                    throw Self.noXML(error)
                }
                // An error status would tell the client that its write was not applied.
                headers.append(.warning, #"299 - "The response has no XML form""#)
            }
        }
        headers[.contentType] = ResourceFormat.json.contentType
        return coding.response(answer.status, headers, json(body))
    }

    func response(_ failure: FHIRFailure) -> ServerResponse {
        failure.noteAsCause()
        var headers = MessageHeaders()
        if let version = failure.version { headers[.eTag] = EntityTag.text(version) }
        if let seconds = failure.retryAfterSeconds { headers[.retryAfter] = String(seconds) }
        headers[.wwwAuthenticate] = failure.challenge
        if !failure.allow.isEmpty { headers[.allow] = failure.allow.joined(separator: ", ") }
        let outcome = failure.operationOutcome
        // Diagnostics can quote a control character, which XML cannot hold.
        if format == .xml, let xml = try? xmlResponse(failure.status, headers, outcome) {
            return xml
        }
        headers[.contentType] = ResourceFormat.json.contentType
        return coding.response(failure.status, headers, json(outcome))
    }

    static func headers(of answer: FHIRAnswer, base: String) -> MessageHeaders {
        var headers = MessageHeaders()
        if let version = answer.version { headers[.eTag] = EntityTag.text(version) }
        if let lastModified = answer.lastModified {
            headers[.lastModified] = Moment.httpDate(microseconds: lastModified.microseconds)
        }
        if let location = answer.location { headers[.location] = "\(base)/\(location)" }
        if let warning = answer.warning { headers[.warning] = "299 - \"\(warning)\"" }
        for (name, value) in answer.headers where MessageHeaders.isValid(value) {
            if let name = MessageHeaders.Name(name) { headers[name] = value }
        }
        return headers
    }

    private func json(_ body: JSONValue) -> [UInt8] {
        body.serialized(isPretty ? .pretty : .compact)
    }

    private func xmlResponse(
        _ status: Int, _ headers: MessageHeaders, _ body: JSONValue
    ) throws(FHIRXMLError) -> ServerResponse {
        var headers = headers
        headers[.contentType] = ResourceFormat.xml.contentType
        return coding.response(status, headers, try FHIRXML.write(body, pretty: isPretty))
    }
}
