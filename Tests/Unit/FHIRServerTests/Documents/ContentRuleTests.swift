import struct Foundation.Data
import Cryptography
import FHIRCore
import HTTPTypes
import JSON
import Primitives
import RecordModel
import Synchronization
import Testing

@testable import FHIRDatabase
@testable import FHIRServer

/// What the oracle in `BucketOracleTests` cannot compare: refusals that both sides share, callers' rights, and outages.
@Suite struct ContentRuleTests {
    private let scan = TestContent(300)
    private let other = TestContent(300, 0x62)
    private let path = "DocumentReference/l"

    private func listed(_ fhir: FHIRClient) async throws -> JSONValue {
        try #require(try await fhir.get("DocumentReference?_id=l").entries.first?["resource"])
    }

    private func stored(_ fhir: FHIRClient) async throws -> JSONValue? {
        try await fhir.get(path).body["content"]?.array?.first?["attachment"]
    }

    /// Stores a value without any check, as an earlier release may have.
    private func plant(_ text: String, _ fhir: FHIRClient) throws {
        let put = PutRequest(
            key: Bytes(path.utf8), value: Bytes(text.replacing("'", with: "\"").utf8))
        _ = try fhir.service.apply(TxnRequest(compares: [], success: [.put(put)], failure: []))
    }

    private func touch(_ value: String = "x") -> String {
        "PATCH \(path) [{'op':'add','path':'/description','value':'\(value)'}]"
    }

    @Test(arguments: [nil, 3]) func aLinkGivesOnlyContentThatTheWriterMayRead(partitions: Int?)
        async throws
    {
        try await withBucket(TestBucket(), partitions: partitions) { fhir, _ in
            try await fhir.expect("201 PUT \(path) \(letterText("l", [scan.attachment()]))")
            let page: JSONValue = try await listed(fhir)
            for sent in [page, page.withoutPrimitiveExtensions] {
                for scopes in ["system/*.u", "system/*.u system/*.rs?status=superseded"] {
                    #expect(try await fhir.with(scopes).put(path, sent).status == 422)
                }
                for scopes in ["system/*.c", "system/*.c system/*.rs?status=superseded"] {
                    #expect(
                        try await fhir.with(scopes).post("DocumentReference", sent).status == 422)
                }
                #expect(try await fhir.post("DocumentReference", sent).status == 201)
                #expect(try await fhir.with("system/*.us").put(path, sent).status == 200)
                let checked = try await fhir.with("system/*.cruds?status=superseded").post(
                    "DocumentReference/$validate",
                    sent.changingObjects { if $0["url"] != nil { $0["size"] = 1 } })
                #expect(!String(decoding: checked.text, as: UTF8.self).contains("300"))
            }
            #expect(try await stored(fhir)?["data"]?.string == scan.data)

            try await fhir.expect("200 PUT \(path) \(letterText("l", [other.attachment()]))")
            let old: JSONValue = page.withoutPrimitiveExtensions
            #expect(try await fhir.with("system/*.u").put(path, old).status == 422)
            for (store, _) in fhir.replicas {
                try store.apply(.retention(.set(.revisions(1), erasesHistory: true)), nil)
            }
            #expect(try await fhir.put(path, old).issue.diagnostics?.contains("$content") == true)
            #expect(try await stored(fhir)?["data"]?.string == other.data)
        }
    }

    @Test func aCopyOutlivesItsSourceAndAnEditCopiesNothing() async throws {
        let bucket = TestBucket()
        try await withBucket(bucket) { fhir, _ in
            try await fhir.expect(
                "201 PUT DocumentReference/k \(letterText("k", [scan.attachment()]))")
            let page = try await fhir.get("DocumentReference?_id=k").entries.first?["resource"]
            let link = try #require(page?["content"]?.array?.first?["attachment"]?["url"]?.string)
            let letter: String = letterText(
                "l", ["{'attachment':{'contentType':'a/b','url':'\(link)'}}"])
            try plant(letter, fhir)
            try await fhir.expect("200 \(touch())")
            #expect(try await stored(fhir) == ["contentType": "a/b", "url": .string(link)])

            try await fhir.expect("204 DELETE \(path)\n201 PUT \(path) \(letter)")
            #expect(bucket.count == 2)
            fhir.service.expungeInPlace()
            try await fhir.with("system/*.cruds spine/expunge").expect(
                "200 POST DocumentReference/k/$expunge")
            #expect(try await stored(fhir) == ["contentType": "a/b", "data": .string(scan.data)])
        }
    }

    @Test func aLinkToAnotherServerOrWithoutAVersionIsAnOrdinaryURL() async throws {
        try await withBucket(TestBucket()) { fhir, _ in
            let operation: String = "$content?sha256=\(Hex.encode(scan.sha256))"
            for url in [
                "https://other.example/fhir/DocumentReference/k/_history/1/\(operation)",
                "DocumentReference/k/\(operation)",
            ] {
                let contents = ["{'attachment':{'url':'\(url)'}}", scan.attachment()]
                #expect(try await fhir.run("PUT \(path) \(letterText("l", contents))").status < 300)
                try await fhir.expect("200 \(touch())")
                #expect(try await stored(fhir) == ["url": .string(url)])
            }
        }
    }

    @Test func aLetterThatKeptOnlyItsLinkGetsItsContentBack() async throws {
        try await withBucket(TestBucket()) { fhir, _ in
            try await fhir.expect("201 PUT \(path) \(letterText("l", [scan.attachment()]))")
            let link = try #require(
                try await listed(fhir)["content"]?.array?.first?["attachment"]?["url"]?.string)
            func letter(_ url: String) -> String {
                letterText("l", ["{'attachment':{'contentType':'text/plain','url':'\(url)'}}"])
            }
            try plant(letter(link), fhir)
            try await fhir.expect("200 \(touch())")
            #expect(try await stored(fhir)?["data"]?.string == scan.data)
            #expect(try await stored(fhir)?["url"] == nil)

            let lost: String = link.replacing("_history/", with: "_history/99")
            try plant(letter(lost), fhir)
            try await fhir.expect("200 \(touch())")
            #expect(try await stored(fhir)?["url"]?.string == lost)
        }
    }

    @Test(arguments: [false, true]) func aWrongHashOrSizeIsRefused(hasBucket: Bool) async throws {
        try await withBucket(hasBucket ? TestBucket() : nil) { fhir, _ in
            let right = scan.attachment(",'hash':'\(scan.sha1)','size':300")
            try await fhir.expect("201 PUT \(path) \(letterText("l", [right]))")
            for (name, value) in [("hash", "'\(other.sha1)'"), ("size", "301")] {
                let wrong: String = letterText("l", [scan.attachment(",'\(name)':\(value)")])
                for request in [
                    "PUT \(path) \(wrong)", "POST DocumentReference \(wrong)",
                    "POST / " + bundleText("transaction", "PUT \(path) \(wrong)"),
                    "PATCH \(path) [{'op':'replace','path':'/content/0/attachment/\(name)','value':\(value)}]",
                ] {
                    let reply = try await fhir.run(request)
                    #expect(reply.status == 422, "\(request)")
                    #expect(reply.issue.diagnostics?.contains("attachment.\(name)") == true)
                }
            }
            try await fhir.expect(
                "422 PATCH \(path) [{'op':'replace','path':'/content/0/attachment/data','value':'\(other.data)'}]"
            )
            try plant(letterText("l", [scan.attachment(",'hash':'\(other.sha1)'")]), fhir)
            try await fhir.expect("200 \(touch())\n200 \(touch("y"))")
        }
    }

    @Test func onlyARequestThatExaminesContentNeedsTheBucket() async throws {
        let bucket = TestBucket()
        try await withBucket(bucket) { fhir, _ in
            let letter = letterText("l", [scan.attachment(",'hash':'\(scan.sha1)','size':300")])
            let test =
                "PATCH \(path) [{'op':'test','path':'/content/0/attachment/data','value':'\(scan.data)'}]"
            try await fhir.expect("201 PUT \(path) \(letter)\n200 \(test)")
            bucket.isAway.store(true, ordering: .relaxed)
            try await fhir.expect("200 \(touch())\n503 \(test)")
            let page: JSONValue = try await listed(fhir).withoutPrimitiveExtensions
            #expect(try await fhir.put(path, page).status == 200)
            // A label must not wait for the bucket, although a profile needs the content.
            try await fhir.expect(
                """
                200 PATCH \(path) [{'op':'add','path':'/meta/profile','value':['urn:any']}]
                200 PATCH \(path) [{'op':'add','path':'/meta/security','value':[{'code':'R'}]}]
                503 \(touch("y"))
                """)
            #expect(bucket.count == 1)
        }
    }

    @Test func aRequiredProfileSeesTheContent() async throws {
        try await withBucket(TestBucket()) { admin, _ in
            let fhir: FHIRClient = admin.with("system/*.cruds spine/override")
            try await fhir.store(DocumentStory.profile)
            try await fhir.expect(
                """
                201 PUT DocumentReference/s \(letterText("s", [TestContent(100).attachment()]))
                201 PUT ImplementationGuide/g {'resourceType':'ImplementationGuide','id':'g','url':'urn:g','name':'G','status':'active',\
                'packageId':'g','fhirVersion':['4.0.1'],'global':[{'type':'DocumentReference','profile':'urn:long'}]}
                201 PUT \(path) \(letterText("l", [scan.attachment()]))
                200 \(touch())
                422 \(touch().replacing(path, with: "DocumentReference/s"))
                """)
            #expect(try await fhir.put(path, listed(fhir).withoutPrimitiveExtensions).status == 200)
        }
    }

    @Test func aSearchParameterCannotReadContent() async throws {
        try await withBucket(nil) { fhir, _ in
            for (status, base, expression) in [
                (422, "DocumentReference", "content.attachment.data"),
                (422, "DocumentReference", "content.attachment.where(data.length() > 9).title"),
                (201, "DocumentReference", "content.attachment.where(data.exists()).title"),
                (201, "Consent", "provision.data.reference.display"),
            ] {
                try await fhir.expect(
                    "\(status) POST SearchParameter {'resourceType':'SearchParameter','url':'urn:p:\(base)','name':'P','status':'active',"
                        + "'description':'d','code':'p','base':['\(base)'],'type':'string','expression':'\(base).\(expression)'}"
                )
            }
        }
    }

    @Test(arguments: [false, true]) func aBinaryIsNotEmptiedByAnUpdate(hasBucket: Bool) async throws
    {
        let binary = "{'resourceType':'Binary','id':'b','contentType':'text/plain'"
        let migrated =
            "'meta':{'versionId':'0','extension':[{'url':'urn:spine:migration','valueString':'x'}]}"
        try await withBucket(hasBucket ? TestBucket() : nil) { fhir, _ in
            try await fhir.expect(
                """
                201 PUT Binary/b \(binary),'data':'\(scan.data)'}
                422 PUT Binary/b \(binary)}
                200 PATCH Binary/b [{'op':'remove','path':'/data'}]
                200 PUT Binary/b \(binary),'language':'en'}
                200 PUT Binary/b \(binary),'data':'\(scan.data)'}
                200 PUT Binary/b \(binary),\(migrated)}
                """)
        }
    }

    private func binaryProfile(_ id: String, _ element: String) -> String {
        "StructureDefinition/\(id) 'url':'urn:\(id)','name':'P','status':'active','kind':'resource','abstract':false,"
            + "'type':'Binary','derivation':'constraint',"
            + "'baseDefinition':'http://hl7.org/fhir/StructureDefinition/Binary','differential':{'element':[{\(element)}]}"
    }

    private func binaryProfile(_ id: String, rule: String) -> String {
        binaryProfile(
            id,
            "'id':'Binary','path':'Binary','constraint':[{'key':'a','severity':'error','human':'h','expression':'\(rule)'}]"
        )
    }

    @Test(arguments: [false, true]) func noBinaryEvadesARuleOnItsContent(hasBucket: Bool)
        async throws
    {
        try await withBucket(hasBucket ? TestBucket() : nil) { fhir, _ in
            try await fhir.store(binaryProfile("short", rule: "data.length() < 500"))
            try await fhir.store(
                binaryProfile("max", "'id':'Binary.data','path':'Binary.data','maxLength':500"))
            try await fhir.store(binaryProfile("any", rule: "data.exists()"))
            let start = "PUT Binary/b {'resourceType':'Binary','id':'b','contentType':'a/b'"
            for name in ["short", "max"] {
                let claim = "\(start),'meta':{'profile':['urn:\(name)']}"
                #expect(try await fhir.run("\(claim),'data':'\(scan.data)'}").status < 300)
                try await fhir.expect("422 \(claim),'data':'\(TestContent(600).data)'}")
            }
            let absent = try await fhir.run(
                start.replacing("PUT Binary/b", with: "POST Binary")
                    + ",'meta':{'profile':['urn:short']},'_data':{'extension':[{'url':'urn:why','valueCode':'x'}]}}"
            )
            #expect(absent.status == 422 && absent.says("is not met"))

            let upload = try await fhir.send(
                .put, "Binary/vast", ["Content-Type": "a/b", "Prefer": "return=minimal"],
                bytes: TestContent(DocumentText.wholeBytesMax + 1).bytes)
            #expect(upload.status == (hasBucket ? 201 : 413))
            guard hasBucket else { return }
            func patch(_ path: String, _ value: String) -> String {
                "PATCH Binary/vast [{'op':'add','path':'\(path)','value':\(value)}]"
            }
            for name in ["short", "max"] {
                let reply = try await fhir.run(patch("/meta/profile", "['urn:\(name)']"))
                #expect(reply.status == 422 && reply.says("16 MiB"), "\(reply.issue)")
            }
            try await fhir.expect("200 " + patch("/meta/profile", "['urn:any']"))
            try await fhir.store(binaryProfile("any", rule: "data.length() > 0"))
            try await fhir.expect(
                """
                422 \(patch("/language", "'en'"))
                200 \(patch("/meta/security", "[{'code':'R'}]"))
                """)
        }
    }

    @Test(arguments: [false, true]) func aDateResumesOnlyTheOneVersionOfItsSecond(hasBucket: Bool)
        async throws
    {
        let second = Mutex<UInt64>(1)
        try await TestRecordService.$commonTick.withValue({ second.withLock { $0 } }) {
            try await withBucket(hasBucket ? TestBucket() : nil) { fhir, _ in
                /// The statuses of a range by the new version's date, and by its ETag.
                func resumed(after content: TestContent) async throws -> [Int] {
                    let written = try await fhir.send(
                        .put, "Binary/b", ["Content-Type": "a/b"], bytes: content.bytes)
                    var statuses: [Int] = []
                    for validator in [written.headers[.lastModified], written.etag] {
                        let headers: HTTPFields = [
                            .authorization: fhir.authorization ?? "", .accept: "a/b",
                            .range: "bytes=9-", .ifRange: validator ?? "",
                        ]
                        let response = try await fhir.client.executeRequest(
                            uri: "/fhir/Binary/b", method: .get, headers: headers, body: nil)
                        statuses.append(response.status.code)
                    }
                    return statuses
                }
                #expect(try await resumed(after: scan) == [206, 206])
                #expect(try await resumed(after: other) == [200, 206])
                second.withLock { $0 += 1 }
                #expect(try await resumed(after: scan) == [206, 206])
                second.withLock { $0 += 1 }
                #expect(try await resumed(after: other) == [206, 206])
                try await fhir.expect("204 DELETE Binary/b")
                #expect(try await resumed(after: scan) == [200, 206])
            }
        }
    }

    @Test(arguments: [false, true]) func aBodyMustMatchItsDigest(hasBucket: Bool) async throws {
        // RFC 9530, appendix B.1.
        let hello: Bytes = Bytes("{\"hello\": \"world\"}\n".utf8)
        let sha256 = "sha-256=:RK/0qy18MlBSVnWgjwz6lZEWjP/lF5HF9bvEF8FabDg=:"
        let sha512 =
            "sha-512=:YMAam51Jz/jOATT6/zvHrLVgOYTGFy1d6GJiOHTohq4yP+pgk4vf2aCsyRZOtw8MjkM7iw7yZ/WkppmM44T3qg==:"
        try await withBucket(hasBucket ? TestBucket() : nil) { fhir, _ in
            func put(_ bytes: Bytes, _ headers: [String: String]) async throws -> FHIRReply {
                try await fhir.send(
                    .put, "Binary/b", headers.merging(["Content-Type": "text/plain"]) { a, _ in a },
                    bytes: bytes)
            }
            let (long, letter) = (TestContent(1 << 20), letterText("l", [scan.attachment()]))
            let digest = "sha-256=:\(Data(long.sha256).base64EncodedString()):"
            for field in ["Content-Digest", "Repr-Digest"] {
                for value in [sha256, sha512, "md5=:AAAA:, \(sha512);a=1,\(sha256)"] {
                    #expect(try await put(hello, [field: value]).status < 300)
                    #expect(try await put(hello + [0], [field: value]).status == 400)
                }
                #expect(try await put(long.bytes, [field: digest]).status == 200)
                let cut = try await put(long.bytes.dropLast(), [field: digest])
                #expect(cut.status == 400 && cut.issue.diagnostics?.contains(field) == true)
                for value in ["", "sha-256", "sha-256=RK/0", "md5=:AAAA:", "\(sha512), \(digest)"] {
                    #expect(try await put(hello, [field: value]).status == 400, "\(value)")
                }
                #expect(try await put(hello, ["Trailer": field]).status == 400)
                let header = "\(field):\(sha256)"
                try await fhir.expect(
                    """
                    400 PUT \(path) \(header) \(letter)
                    400 POST / \(header) \(bundleText("transaction", "PUT \(path) \(letter)"))
                    400 PATCH Binary/b \(header) [{'op':'remove','path':'/data'}]
                    404 GET \(path)
                    """)
            }
            #expect(try await fhir.get("Binary/b").body["data"]?.string == long.data)
        }
    }

    @Test(arguments: 0..<2 as Range<UInt64>) func aChangedLinkNeverGivesMore(seed: UInt64)
        throws
    {
        var random = SeededGenerator(seed: seed)
        func changed(_ text: String) -> String {
            var scalars = Array(text.unicodeScalars)
            for _ in 0..<Int.random(in: 1...3, using: &random) {
                let at = Int.random(in: scalars.indices, using: &random)
                scalars.replaceSubrange(
                    at..<at + .random(in: 0...1, using: &random),
                    with: Array(":;,=\"?#&%/$ é\u{301}".unicodeScalars).shuffled(using: &random)
                        .prefix(.random(in: 0...2, using: &random)))
            }
            return String(String.UnicodeScalarView(scalars))
        }
        let hex: String = Hex.encode(scan.sha256)
        var accepted = 0
        for _ in 0..<2_000 {
            let text: String = changed(
                "http://h/fhir/Media/m/_history/1/$content?a=b&sha256=\(hex)")
            guard let link = ContentLink(text) else { continue }
            accepted += 1
            #expect(link.digest == hex && link.target.type == "Media", "\(text)")
        }
        #expect(accepted > 100)
    }
}
