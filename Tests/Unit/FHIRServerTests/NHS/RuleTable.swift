import FHIRDatabase
import FHIRServer
import Foundation
import HTTPTypes
import JSON
import Testing

/// Runs a table of the folder `Rules`. The tables are read at run time, so a new row needs no build.
///
/// | Line | Meaning |
/// |---|---|
/// | `mount /path` | The API of the following rows |
/// | `> fields` | The `RuleRequest` that the following rows change |
/// | `400 CODE cause \| fields` | A refusal. It must name the cause, be in the API's OpenAPI document, and store nothing |
/// | `200 - text \| fields` | A success whose body has the text, or lacks a `!text`. It sets `<etag>`, and `<id>` from `Location` |
/// | `bodies 201 CODE` | The body in valid and malformed encodings, and at the size limit. `<born>` is a new date each time |
struct RuleTable {
    private let fhir: FHIRClient
    private var mount = ""
    private var description = JSONValue.null
    private var defaults: [String] = []
    private var variables: [String: String] = [:]
    private var requestCount = 0
    private var place = ""

    init(_ fhir: FHIRClient) { self.fhir = fhir }

    mutating func run(_ name: String) async throws {
        for (index, line) in try RuleRequest.file(name).components(separatedBy: "\n").enumerated()
        where !line.isEmpty && !line.hasPrefix("#") {
            place = "\(name):\(index + 1)"
            let fields = line.components(separatedBy: " | ")
            let words: [String] = fields[0].split(separator: " ", maxSplits: 2).map { String($0) }
            switch words[0] {
            case "mount":
                mount = words[1]
                description = try await fhir.get(FHIRClient.origin + mount + "/openapi.json").body
            case ">": defaults = String(line.dropFirst(2)).components(separatedBy: " | ")
            case "bodies": try await sendBodies(success: words[1], malformed: words[2])
            default:
                let sent = try request(Array(fields.dropFirst()))
                try await send(
                    sent, words[0], code: words[1], naming: words.count > 2 ? words[2] : "")
            }
        }
    }

    private mutating func request(_ fields: [String] = []) throws -> RuleRequest {
        requestCount += 1
        variables["born"] = RuleRequest.day(-1_000 - requestCount)
        let ids = ["X-Request-ID: \(randomResourceID())", "X-Correlation-ID: c\(requestCount)"]
        return try RuleRequest(ids + defaults + fields, variables)
    }

    private mutating func sendBodies(success: String, malformed: String) async throws {
        let limit = fhir.settings.limits.facadeBodyBytesMax
        func padded(_ text: String, to count: Int) -> [UInt8] {
            Array(text.utf8) + [UInt8](repeating: 0x20, count: count - text.utf8.count)
        }
        func nested(_ start: String, _ end: String, _ depth: Int) -> [UInt8] {
            Array(
                "\(String(repeating: start, count: depth))1\(String(repeating: end, count: depth))"
                    .utf8)
        }
        var forms: [(status: String, encode: (String) -> [UInt8])] = []
        func add(_ status: String, _ encode: @escaping (String) -> [UInt8]) {
            forms.append((status, encode))
        }
        add(success) { Array("\u{FEFF}\($0)".utf8) }
        add(success) { Array("\n\t\($0)\n\n".replacingOccurrences(of: "\n", with: "\r\n").utf8) }
        add(success) { padded($0, to: limit) }
        add("413") { padded($0, to: limit + 1) }
        add("400") { _ in nested("[", "]", 100_000) }
        add("400") { _ in nested("{\"a\":", "}", 40_000) }
        add("400") { Array($0.utf8.dropLast(2)) }
        add("400") { Array("\($0)\($0)".utf8) }
        add("400") { Array($0.data(using: .utf16) ?? Data()) }
        add("400") { _ in "{\"name\": \"Zo\u{EB}\"}".unicodeScalars.map { UInt8($0.value) } }
        // Every member twice.
        add("400") {
            Array("\($0.prefix(upTo: $0.lastIndex(of: "}") ?? $0.endIndex)),\($0.dropFirst())".utf8)
        }
        for (status, encode) in forms {
            var sent = try request()
            let pretty = try JSONParser.parse(sent.body ?? []).serialized(.pretty)
            sent.body = encode(String(decoding: pretty, as: UTF8.self))
            try await send(
                sent, status, code: status == "400" ? malformed : nil,
                naming: status == "413" ? "262144" : "")
        }
    }

    private func check(_ holds: Bool, _ problem: @autoclosure () -> String) {
        if !holds { Issue.record("\(place): \(problem())") }
    }

    /// The number of versions in the base.
    private func versionCount() async throws -> JSONValue? {
        let total = try await fhir.with("system/*.rs").get("_history?_summary=count").body["total"]
        check(total != nil, "the history has no total")
        return total
    }

    private mutating func send(
        _ request: RuleRequest, _ status: String, code: String?, naming cause: String
    ) async throws {
        let isOfAPI = !request.path.hasPrefix("/")
        let path = (isOfAPI ? "\(mount)/\(request.path)" : request.path)
            .replacingOccurrences(of: " ", with: "%20").replacingOccurrences(of: "|", with: "%7C")
        let isRefusal = !status.hasPrefix("2")
        var before: JSONValue?
        if isRefusal, request.method != "GET" { before = try await versionCount() }
        let reply = try await fhir.send(
            HTTPRequest.Method(request.method) ?? .get, FHIRClient.origin + path, request.headers,
            bytes: request.body)
        let text = String(decoding: reply.text, as: UTF8.self)
        check(
            "\(reply.status)" == status,
            "status \(reply.status), not \(status): \(text.prefix(600))")
        for name in ["X-Request-ID", "X-Correlation-ID"] where isOfAPI {
            guard let sent = request.headers[name], sent != "?" else { continue }
            check(HTTPField.Name(name).flatMap { reply.headers[$0] } == sent, "\(name) is lost")
        }
        let issues: [JSONValue] = reply.body["issue"]?.array ?? []
        let severity = isRefusal ? "error" : "information"
        check(issues.allSatisfy { $0["severity"]?.string == severity }, "wrong severity: \(text)")
        guard isRefusal else {
            let holds =
                cause.hasPrefix("!") ? !text.contains(cause.dropFirst()) : text.contains(cause)
            check(cause.isEmpty || holds, "the body does not fit \(cause): \(text)")
            if let etag = reply.etag { variables["etag"] = etag }
            if let location = reply.location {
                variables["id"] = location.components(separatedBy: "/").last
            }
            return
        }
        let details: JSONValue? = issues.first?["details"]
        let coded: String? = details?["coding"]?.array?.first?["code"]?.string
        let found: String = coded ?? "none"
        var message: String = reply.issue.diagnostics ?? ""
        if mount.hasPrefix("/summary-care-record") {
            message = details?["text"]?.string ?? ""
            let types: [Int: String] = [400: "invalid", 403: "forbidden", 415: "not-supported"]
            if let type = types[reply.status] { check(reply.issue.code == type, "not \(type)") }
        }
        check(code == nil || found == code, "the code is \(found): \(message)")
        check(
            !message.isEmpty && (cause.isEmpty || message.contains(cause)),
            "the cause lacks \(cause): \(message)")
        checkDescribed(reply, code: coded, request)
        if let before {
            let after = try await versionCount()
            check(after == before, "the refusal stored something")
        }
    }

    /// A request for an operation that the API lacks has no description.
    private func checkDescribed(_ reply: FHIRReply, code: String?, _ request: RuleRequest) {
        let segments = request.path.prefix { $0 != "?" }.split(separator: "/")
        for route in description["paths"]?.object?.members ?? [] {
            let matches = route.name.split(separator: "/").elementsEqual(segments) {
                $0 == $1 || $0.hasPrefix("{")
            }
            guard matches, let operation = route.value[request.method.lowercased()] else {
                continue
            }
            let described: JSONValue? = operation["responses"]?["\(reply.status)"]
            let type: String = reply.headers[.contentType] ?? ""
            check(described?["content"]?[type] != nil, "openapi.json lacks the status or \(type)")
            if let code, let codes = described?["x-error-codes"]?.array {
                check(codes.contains(.string(code)), "openapi.json lacks \(code)")
            }
        }
    }
}
