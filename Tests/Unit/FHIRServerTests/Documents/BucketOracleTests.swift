import struct Foundation.Data
import HTTPTypes
import JSON
import NIOCore
import Primitives
import RecordModel
import Synchronization
import Testing

/// Generated requests give the same results with and without a document bucket.
@Suite struct BucketOracleTests {
    @Test(arguments: [nil, 3], 0..<2 as Range<UInt64>)
    func aBucketChangesNoResult(partitions: Int?, seed: UInt64) async throws {
        let bucket = TestBucket()
        let expected: [String] = try await transcript(seed, nil, partitions)
        let found: [String] = try await transcript(seed, bucket, partitions)
        if let at = zip(expected, found).map(==).firstIndex(of: false) {
            let step: String = expected[...at].last { $0.hasPrefix("step") } ?? ""
            Issue.record("\(step)\nin place: \(expected[at])\nbucket:   \(found[at])")
        }
        #expect(found.count == expected.count && bucket.count > 10)
        // Each kind of request has succeeded.
        for kinds in [0..<4, 4..<6, 6..<10, 10..<12, 12..<14, 15..<16, 17..<18, 19..<21] {
            let statuses: [Substring] = zip(found, found.dropFirst()).filter { step, _ in
                kinds.contains { step.contains(", of kind \($0),") }
            }.map { $1.prefix(3) }
            #expect(statuses.contains("200"), "\(kinds): \(statuses)")
        }
        #expect(found.contains { $0.hasPrefix("422") })
        #expect(found.contains { $0.hasPrefix("422") && $0.contains("would remove the content") })
    }

    @Test func theStoryNoticesLostContent() async throws {
        let expected: [String] = try await transcript(0, nil, nil, steps: 40)
        let found: [String] = try await transcript(
            0, TestBucket(), nil, steps: 40, breaksLinks: true)
        let isEqual: Bool = found == expected
        #expect(!isEqual)
    }

    private func transcript(
        _ seed: UInt64, _ bucket: TestBucket?, _ partitions: Int?, steps: Int = 200,
        breaksLinks: Bool = false
    ) async throws -> [String] {
        let lines = Mutex<[String]>([])
        try await withBucket(bucket, partitions: partitions) { fhir, _ in
            try await fhir.store(DocumentStory.profile)
            var story = DocumentStory(fhir: fhir, random: SeededGenerator(seed: seed))
            story.breaksLinks = breaksLinks
            for number in 0..<steps { try await story.step(number) }
            lines.withLock { [story] in $0 = story.lines }
        }
        return lines.withLock { $0 }
    }
}

/// A client's requests, and what it learns from them. Its choices depend only on the seed.
struct DocumentStory {
    /// A marker, or a link, would break both rules.
    static let profile = """
        StructureDefinition/long 'url':'urn:long','name':'Long','status':'active','kind':'resource','abstract':false,\
        'type':'DocumentReference','derivation':'constraint',\
        'baseDefinition':'http://hl7.org/fhir/StructureDefinition/DocumentReference','differential':{'element':[\
        {'id':'DocumentReference','path':'DocumentReference','constraint':[\
        {'key':'a','severity':'error','human':'long','expression':'content.first().attachment.data.length() > 150'},\
        {'key':'b','severity':'error','human':'short URLs','expression':'content.attachment.url.all(length() < 40)'}]}]}
        """
    private static let contents: [TestContent] = [9, 64, 65, 100, 200, 301].map { TestContent($0) }
    private static let names: [String] = [
        "DocumentReference/a", "DocumentReference/b", "DocumentReference/c", "Binary/d",
    ]

    let fhir: FHIRClient
    var random: SeededGenerator
    /// Makes the client send links that the server cannot know as its own.
    var breaksLinks = false
    private(set) var lines: [String] = []
    /// From pages, and perhaps out of date.
    private var held: [String: JSONValue] = [:]

    init(fhir: FHIRClient, random: SeededGenerator) { (self.fhir, self.random) = (fhir, random) }

    private mutating func pick<Value>(_ values: Value...) -> Value {
        values.randomElement(using: &random)!
    }
    private mutating func content() -> TestContent { Self.contents.randomElement(using: &random)! }

    mutating func step(_ number: Int) async throws {
        let name: String = Self.names[number < 4 ? number : .random(in: 0..<4, using: &random)]
        let kind: Int = number < 4 ? 0 : .random(in: 0..<23, using: &random)
        lines.append("step \(number), of kind \(kind), on \(name)")
        switch kind {
        case 0..<4: try await write("PUT", name, fresh(name))
        case 4..<6: try await page(name)
        case 6..<10: try await writeBack(name, number)
        case 10..<12: try await write("PATCH", name, jsonPatch(name))
        case 12..<14: try await write("PATCH", name, pathPatch(name))
        case 14: try await export()
        case 15: try await view(name)
        case 16: try await search()
        case 17: try await operations(name, number)
        case 18: try await validateHeld(name)
        case 19..<21: try await copy(to: name)
        case 21: try await empty()
        default:
            if pick(true, false) { return try await note(fhir.delete(name)) }
            for (store, _) in fhir.replicas {
                try store.apply(.retention(.set(.revisions(1), erasesHistory: true)), nil)
                try store.apply(.retention(.set(.all, erasesHistory: false)), nil)
            }
            // A link to an erased version is refused.
            held = [:]
        }
        try await note(fhir.get(name), isWhole: true)
    }

    // MARK: Writes

    private mutating func fresh(_ name: String) -> String {
        guard name.hasPrefix("Doc") else {
            return
                "{'resourceType':'Binary','id':'d','contentType':'text/plain','data':'\(content().data)'}"
        }
        let attachments: [String] = (0..<pick(1, 1, 2, 3)).map { _ in
            let (own, other) = (content(), content())
            return own.attachment(
                pick("", "", ",'url':'https://example.org/own'")
                    + pick("", "", ",'size':\(own.bytes.count)")
                    + pick(
                        "", "", "", ",'hash':'\(own.sha1)'", ",'hash':'\(pick(own, other).sha1)'")
                    + pick("", "", "", ",'_data':{'id':'kept'}"))
        }
        return letterText(
            String(name.suffix(1)), attachments, pick("", "", ",'meta':{'profile':['urn:long']}"))
    }

    /// Alone, or in a transaction or batch.
    private mutating func write(_ method: String, _ name: String, _ body: String) async throws {
        var resource: String = body
        if body.hasPrefix("[") {
            let data = Data(body.replacing("'", with: "\"").utf8).base64EncodedString()
            resource =
                "{'resourceType':'Binary','contentType':'application/json-patch+json','data':'\(data)'}"
        }
        let byCriteria: String = name.replacing("/", with: "?_id=")
        let entry: String = "\(method) \(pick(name, byCriteria)) \(resource)"
        let request: String = pick(
            "\(method) \(name) \(body)", "\(method) \(name) \(body)",
            "POST / " + bundleText("transaction", entry, "GET \(name)"),
            "POST / " + bundleText("batch", entry))
        try await note(fhir.run(request))
    }

    /// Updates what a page has given, mostly as a client that drops `_data`.
    private mutating func writeBack(_ name: String, _ number: Int) async throws {
        if pick(true, true, false) { try await page(name) }
        let (drops, form) = (pick(true, true, true, false), pick(0, 1, 2, 3))
        let (edit, other) = (pick(0, 0, 0, 1, 2, 3, 4), content())
        guard let sent = held[name] else { return }
        var isFirst = true
        let changed: JSONValue = (drops ? sent.withoutPrimitiveExtensions : sent).changingObjects {
            for key in ["url", "valueUrl"] {
                guard let link = $0[key]?.string, link.contains("$content") else { continue }
                let forms: [String] = [
                    link, "\(FHIRClient.base)/\(link)", "/fhir/\(link)#page=2",
                    "HTTP://LOCALHOST:80/fhir/" + link.replacing("$", with: "%24"),
                ]
                $0[key] = .string(breaksLinks ? "https://example.org/lost" : forms[form])
            }
            if $0["resourceType"] == "DocumentReference" {
                $0["description"] = .string("\(number)")
            }
            guard $0["contentType"] != nil, isFirst else { return }
            isFirst = false
            if edit == 1 { $0["data"] = .string(other.data) }
            if edit == 2, $0["resourceType"] == nil { $0["size"] = .integer(other.bytes.count) }
            if edit == 3, $0["resourceType"] == nil { $0["hash"] = .string(other.sha1) }
            if edit == 4 { $0["contentType"] = "text/csv" }
        }
        try await write("PUT", name, String(decoding: changed.serialized(), as: UTF8.self))
    }

    /// Writes another resource from what a page has given.
    private mutating func copy(to name: String) async throws {
        let isBinary: Bool = name.hasPrefix("Binary")
        let source: String = isBinary ? name : "DocumentReference/\(pick("a", "b", "c"))"
        if pick(true, true, false) { try await page(source) }
        let (target, drops) = (isBinary ? "Binary/e" : name, pick(true, false))
        guard let sent = held[source],
            var copy = (drops ? sent.withoutPrimitiveExtensions : sent).object
        else { return }
        copy["id"] = .string(String(target.suffix(1)))
        try await write(
            "PUT", target, String(decoding: JSONValue.object(copy).serialized(), as: UTF8.self))
        try await note(fhir.get(target), isWhole: true)
    }

    private mutating func empty() async throws {
        try await write("PUT", "Binary/d", "{'resourceType':'Binary','id':'d','contentType':'a/b'}")
        try await note(fhir.send(.put, "Binary/d", ["Content-Type": "text/plain"], bytes: []))
        try await note(fhir.get("Binary/d"), isWhole: true)
    }

    private mutating func jsonPatch(_ name: String) -> String {
        let at: String = name.hasPrefix("Doc") ? "/content/\(pick(0, 0, 1))/attachment" : ""
        let other: TestContent = content()
        let touch = "{'op':'add','path':'/language','value':'\(pick("en", "cy"))'}"
        let operation: String = pick(
            touch, "{'op':'test','path':'\(at)/data','value':'\(other.data)'},\(touch)",
            "{'op':'test','path':'\(at)','value':{'contentType':'text/plain','data':'\(other.data)'}}",
            "{'op':'replace','path':'\(at)/data','value':'\(other.data)'}",
            "{'op':'remove','path':'\(at)/\(pick("data", "url", "_data", "extension"))'}",
            "{'op':'copy','from':'\(at)/data','path':'/description'}",
            "{'op':'copy','from':'/content/0','path':'/content/-'}",
            "{'op':'move','from':'/content/1/attachment/data','path':'/content/0/attachment/data'}",
            "{'op':'add','path':'\(at)/size','value':\(other.bytes.count)}",
            "{'op':'add','path':'\(at)/hash','value':'\(other.sha1)'}",
            "{'op':'add','path':'/meta/profile','value':['urn:long']}")
        return "[\(operation)]"
    }

    private mutating func condition() -> String {
        pick(
            "data.length() < 200", "data.length() > 100", "data.hasValue()", "url.exists()",
            "data.extension.exists()", "extension.exists()", "data.exists()",
            "children().ofType(base64Binary).where(length() > 100).exists()",
            "data = %resource.content.last().attachment.data",
            "$this = %resource.content.last().attachment")
    }

    private mutating func pathPatch(_ name: String) -> String {
        let path: String =
            name.hasPrefix("Doc")
            ? "DocumentReference.content.where(attachment.where(\(condition())).exists()).last()"
                + pick("", "", ".attachment.data")
            : "Binary.where(\(pick("data.length() < 200", "meta.extension.exists()"))).data"
        return
            "{'resourceType':'Parameters','parameter':[{'name':'operation','part':[{'name':'type','valueCode':'delete'},{'name':'path','valueString':'\(path)'}]}]}"
    }

    // MARK: Reads

    private mutating func page(_ name: String) async throws {
        let reply = try await fhir.get(pick(name.replacing("/", with: "?_id="), "\(name)/_history"))
        try await note(reply)
        let depth: Int = pick(1, 1, 2)
        held[name] = reply.entries.compactMap { $0["resource"] }.prefix(depth).last
    }

    private mutating func search() async throws {
        for query in [
            "location:missing=true", "location=https://example.org/own", "_content=YWFh",
            "_content=spine", "_content=kept", "_content=plain",
        ] {
            lines.append(
                query + ": " + (try await fhir.ids("DocumentReference?_sort=_id&" + query)))
        }
    }

    private mutating func export() async throws {
        let status: String = try await fhir.kickOff("$export?_type=DocumentReference,Binary")
        lines += try await fhir.lines(status).map(Self.text).sorted()
        try await note(fhir.delete(status))
    }

    private mutating func view(_ name: String) async throws {
        let path: String =
            name.hasPrefix("Doc")
            ? "content.attachment"
                + pick("", ".url", ".data", ".where(\(condition())).contentType")
            : pick("data", "data.length()", "meta.extension.url")
        let reply = try await fhir.run(
            "POST $sql-run?_format=json {'resource':'\(name.dropLast(2))','select':[{'column':[{'name':'id','path':'id'},{'name':'c','path':'\(path)','collection':true}]}]}"
        )
        lines.append("\(reply.status) \(path) \((reply.body.array ?? []).map(Self.text).sorted())")
    }

    private mutating func operations(_ name: String, _ number: Int) async throws {
        try await note(fhir.get("\(name)/$meta"), isWhole: true)
        try await note(
            fhir.run(
                "POST \(name)/$meta-add {'resourceType':'Parameters','parameter':[{'name':'meta','valueMeta':{'tag':[{'code':'t\(number % 2)'}]}}]}"
            ), isWhole: true)
        try await note(fhir.get("\(name)/$validate?profile=urn:long"), isWhole: true)
    }

    private mutating func validateHeld(_ name: String) async throws {
        try await page(name)
        guard let resource = held[name]?.withoutPrimitiveExtensions else { return }
        try await note(
            fhir.post("\(name.dropLast(2))/$validate?profile=urn:long", resource), isWhole: true)
    }

    // MARK: The transcript

    /// - Parameter isWhole: the response may have no link in place of content.
    private mutating func note(_ reply: FHIRReply, isWhole: Bool = false) async throws {
        var body: JSONValue = reply.body
        if body["resourceType"] == "Bundle" {
            body = .array(
                reply.entries.map {
                    [$0["resource"], $0["response"]?["status"], $0["response"]?["outcome"]]
                }.map { JSONValue.array($0.compactMap(\.self)) })
        }
        lines.append("\(reply.status) " + Self.text(isWhole ? body : try await following(body)))
    }

    /// Fetches each link, as the manual tells a client to, and puts the content in its place.
    private func following(_ body: JSONValue) async throws -> JSONValue {
        var contents: [String: JSONValue] = [:]
        _ = body.changingObjects {
            guard let link = ($0["valueUrl"] ?? $0["url"])?.string, link.contains("$content") else {
                return
            }
            contents[link] = .null
        }
        for link in contents.keys {
            let response = try await fhir.client.executeRequest(
                uri: "/fhir/" + link, method: .get,
                headers: [.authorization: fhir.authorization ?? ""], body: nil)
            #expect(response.status.code == 200, "\(link)")
            contents[link] = .string(Data(response.body.readableBytesView).base64EncodedString())
        }
        return body.changingObjects { object in
            guard var primitive = object["_data"]?.object, primitive["extension"] != nil else {
                return
            }
            let isBinary: Bool = object["resourceType"] != nil
            var holder: JSONObject = isBinary ? object["meta"]?.object ?? JSONObject() : object
            let link: JSONValue? = holder["extension"]?.array?.last?["valueUrl"] ?? holder["url"]
            holder[holder["extension"] == nil ? "url" : "extension"] = nil
            if isBinary { object["meta"] = .object(holder) } else { object = holder }
            primitive["extension"] = nil
            object["_data"] = primitive.members.isEmpty ? nil : .object(primitive)
            object["data"] = contents[link?.string ?? ""]
        }
    }

    /// With sorted members, and without versions and times.
    private static func text(_ value: JSONValue) -> String {
        let plain: JSONValue = value.changingObjects { object in
            object = JSONObject(
                object.members.filter { $0.name != "versionId" && $0.name != "lastUpdated" }
                    .sorted { $0.name < $1.name })
        }
        return String(decoding: plain.serialized(), as: UTF8.self).replacing(
            String(repeating: "YWFh", count: 10), with: "~")
    }
}
