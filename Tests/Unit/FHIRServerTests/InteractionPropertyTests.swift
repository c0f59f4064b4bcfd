import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import Synchronization
import Testing

/// A generated interaction has the same result alone, in a batch and in a transaction, and through every member.
@Suite struct InteractionPropertyTests {
    private static let hosts = ["a.example", "b.example:8080", "c.example"]

    private struct Interaction {
        var method: String
        var url: String
        var resource: String?
        /// By the name that a bundle entry has for them.
        var conditions: [String: String] = [:]

        static let headers = [
            "ifMatch": "If-Match", "ifNoneMatch": "If-None-Match", "ifNoneExist": "If-None-Exist",
        ]
    }

    private struct Maker {
        var generator: SeededGenerator

        mutating func below(_ count: Int) -> Int { Int(generator.next() % UInt64(count)) }
        mutating func pick(_ choices: String...) -> String { choices[below(choices.count)] }
        mutating func id() -> String { "o\(below(4))" }
        mutating func criteria() -> String { "identifier=k\(below(5))" }

        mutating func reference() -> String {
            let patient = "Patient/p\(below(2))"
            return pick(
                patient, patient, "http://\(hosts[below(3)])/fhir/\(patient)",
                "http://\(hosts[below(3)])/fhir/\(patient)/_history/2",
                "Patient?identifier=n\(below(3))", "https://other.example/fhir/\(patient)",
                "http://\(hosts[below(3)])/fhir/Patient?identifier=n0", pick(patient, "urn:uuid:1"))
        }

        mutating func observation(_ id: String?) -> String {
            let meta = pick(
                "", "", "", ",'meta':{'security':[{'code':'R'}]}", ",'meta':{'tag':[{'code':'t'}]}",
                ",'meta':{'versionId':'1'}", ",'meta':{'tag':[{'code':'SUBSETTED'}]}")
            return "{'resourceType':'Observation'\(id.map { ",'id':'\($0)'" } ?? "")\(meta),"
                + "'identifier':[{'value':'k\(below(5))'}],'subject':{'reference':'\(reference())'}}"
        }

        /// - Parameter versions: those that have been written.
        mutating func next(versions: [String]) -> Interaction {
            let id = id()
            let (instance, conditional) = ("Observation/\(id)", "Observation?\(criteria())")
            let patch =
                "{'resourceType':'Parameters','parameter':[{'name':'operation','part':["
                + "{'name':'type','valueCode':'replace'},{'name':'path','valueString':'Observation.subject'},"
                + "{'name':'value','valueReference':{'reference':'\(reference())'}}]}]}"
            var made: Interaction
            switch below(10) {
            case 0:
                made = Interaction(method: "POST", url: "Observation", resource: observation(id))
                made.conditions["ifNoneExist"] = criteria()
                return made
            case 1, 2, 3:
                made = Interaction(method: "PUT", url: instance, resource: observation(id))
            case 4: made = Interaction(method: "PUT", url: conditional, resource: observation(id))
            case 5: made = Interaction(method: "DELETE", url: pick(instance, conditional))
            case 6: made = Interaction(method: "DELETE", url: conditional)
            case 7:
                made = Interaction(
                    method: "PATCH", url: pick(instance, conditional), resource: patch)
            default:
                return Interaction(
                    method: "GET",
                    url: pick(instance, conditional, "Observation?subject=Patient/p\(below(2))"))
            }
            switch below(6) {
            case 0, 1:
                made.conditions["ifMatch"] =
                    "W/\"\(versions.suffix(3)[versions.suffix(3).startIndex + below(min(3, versions.count))])\""
            case 2: made.conditions[pick("ifMatch", "ifNoneMatch")] = "*"
            default: break
            }
            return made
        }
    }

    /// Without what depends on the server's own ids, times and URL.
    private static func summary(_ resource: JSONValue?) -> String {
        guard let resource, resource != .null, resource["resourceType"] != "OperationOutcome" else {
            return ""
        }
        if resource["resourceType"] == "Bundle" {
            return (resource["entry"]?.array ?? []).map { summary($0["resource"]) }.sorted()
                .joined()
        }
        var (tree, meta) = (
            resource.object ?? JSONObject(), resource["meta"]?.object ?? JSONObject()
        )
        if tree["id"]?.string?.hasPrefix("new-") == true { tree["id"] = nil }
        meta["lastUpdated"] = nil
        tree["meta"] = .object(meta)
        return String(decoding: JSONValue.object(tree).serialized(), as: UTF8.self)
    }

    /// - Parameter form: the type of the bundle; nil for a request of its own.
    private static func perform(
        _ interaction: Interaction, form: String?, host: String, _ fhir: FHIRClient
    ) async throws -> (text: String, etag: String?) {
        var headers = ["X-Forwarded-Host": host, "Prefer": "return=representation"]
        let resource = try interaction.resource.map { try json($0.replacing("'", with: "\"")) }
        guard let form else {
            for (name, value) in interaction.conditions {
                headers[Interaction.headers[name] ?? ""] = value
            }
            let reply = try await fhir.send(
                try #require(.init(interaction.method)), interaction.url, headers,
                bytes: resource?.serialized())
            return ("\(reply.status) \(summary(reply.body))", reply.status < 300 ? reply.etag : nil)
        }
        var request = JSONObject([
            "method": .string(interaction.method), "url": .string(interaction.url),
        ])
        for (name, value) in interaction.conditions { request[name] = .string(value) }
        var entry = JSONObject(["request": .object(request)])
        entry["resource"] = resource
        let reply = try await fhir.post(
            "", ["resourceType": "Bundle", "type": .string(form), "entry": [.object(entry)]],
            headers)
        guard let result = reply.entries.first else { return ("\(reply.status) ", nil) }
        let status = result["response"]?["status"]?.string?.prefix(3) ?? ""
        return ("\(status) \(summary(result["resource"]))", result["response"]?["etag"]?.string)
    }

    /// The result of each interaction, and what every member then finds.
    private static func transcript(seed: UInt64, form: String?) async throws -> [String] {
        let lines = LockedLines()
        var settings = FHIRServerSettings()
        settings.validation = .off
        settings.memberOrigins.all = hosts.map { "http://" + $0 }
        try await withFHIR(settings) { fhir in
            if seed % 2 == 0 { try await fhir.index() }
            try await fhir.store(
                "Patient/p0 'identifier':[{'value':'n0'}]\nPatient/p1 'identifier':[{'value':'n1'}]"
            )
            var maker = Maker(generator: SeededGenerator(seed: seed))
            var versions = ["1"]
            for number in 0..<80 {
                let interaction = maker.next(versions: versions)
                // Each form sends it to a different member.
                let host = hosts[(number + (form == nil ? 0 : form == "batch" ? 1 : 2)) % 3]
                let (text, etag) = try await perform(interaction, form: form, host: host, fhir)
                if let etag { versions.append(etag.filter(\.isNumber)) }
                lines.append("\(interaction.method) \(interaction.url): \(text) \(etag ?? "")")

                let stored = try await fhir.get("Observation?_count=100").entries.compactMap {
                    $0["resource"]
                }
                lines.append(stored.map(summary).sorted().joined())
                let local = stored.filter {
                    $0["subject"]?["reference"]?.string?.hasPrefix("https://other.example") == false
                }
                for host in hosts {
                    let found = try await fhir.get(
                        "Observation?subject=Patient/p0,http://\(hosts[0])/fhir/Patient/p1&_count=100",
                        ["X-Forwarded-Host": host])
                    #expect(
                        Set(found.found) == Set(local.flatMap(\.disclosed)),
                        "\(host) after \(number)")
                }
            }
        }
        return lines.all
    }

    @Test(arguments: 1...6 as ClosedRange<UInt64>)
    func everyFormAndMemberGivesTheSameResult(seed: UInt64) async throws {
        let alone = try await Self.transcript(seed: seed, form: nil)
        for status in [": 200", ": 201", ": 204", ": 412", ": 422"] {
            #expect(alone.contains { $0.contains(status) }, "no interaction got\(status)")
        }
        for form in ["batch", "transaction"] {
            let bundled = try await Self.transcript(seed: seed, form: form)
            guard let differing = zip(alone, bundled).first(where: { $0 != $1 }) else { continue }
            #expect(differing.0 == differing.1, "\(form)")
        }
    }
}

private final class LockedLines: Sendable {
    private let lines = Mutex<[String]>([])

    var all: [String] { lines.withLock { $0 } }
    func append(_ line: String) { lines.withLock { $0.append(line) } }
}
