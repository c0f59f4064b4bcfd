import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// A resource is indexed whole, or its write is refused.
@Suite struct LargeResourceTests {
    private static func long(_ number: Int) -> JSONValue {
        .string("\(number)-" + String(repeating: "x", count: 250))
    }

    /// Each of `copies` parameters has 1.3 MB of terms for the Basic `b`.
    private static func define(copies: Int, _ fhir: FHIRClient) async throws {
        for number in 0..<copies {
            try await fhir.store(
                "SearchParameter/s\(number) 'status':'active','code':'c\(number)','base':['Basic'],'type':'uri','expression':'Basic.meta.profile'"
            )
        }
        try await fhir.index()
    }

    private static let basic: JSONValue = [
        "resourceType": "Basic", "id": "b", "code": ["coding": [["code": "k"]]],
        "meta": ["profile": .array((0..<5_000).map(long))],
    ]

    private static func failed(_ fhir: FHIRClient) throws -> [Bytes] {
        try fhir.service.reader().unindexedKeys(failed: true, limit: 9)
    }

    /// As a member of release 0.5.0 stores a resource with over 4 MiB of terms.
    private static func storeWithoutTerms(
        _ resource: JSONValue, at name: String, _ fhir: FHIRClient
    ) throws {
        let put = PutRequest(key: Bytes(name.utf8), value: resource.serialized())
        let generation: UInt64 = try #require(try fhir.service.reader().derivedState()).generation
        let command = DerivedCommand.txn(
            TxnRequest(success: [.put(put)]), generation: generation,
            terms: [DerivedTerms(key: put.key, terms: nil)], guards: [])
        try fhir.service.apply(.derived(command), nil)
    }

    @Test func theLeaderIndexesWhatAnEarlierReleaseLeftOut() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            try await Self.define(copies: 3, fhir)
            try Self.storeWithoutTerms(Self.basic, at: "Basic/b", fhir)
            try await fhir.expect(rules: "Basic?code=k -> b")
            try await fhir.index()
            #expect(try Self.failed(fhir) == [])
            #expect(
                try fhir.service.reader().derivedTerms(of: Bytes("Basic/b".utf8))?.count ?? 0
                    > 20_000)
            try await fhir.expect(rules: "Basic?code=k -> b\nBasic?c2:below=4999- -> b")
        }
    }

    @Test func aWriteWithTooManyBytesOfTermsIsRefused() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            try await Self.define(copies: 20, fhir)
            let reply = try await fhir.put("Basic/b", Self.basic)
            #expect(
                reply.status == 422
                    && "\(reply.issue)".contains(
                        "Basic/b is too large for the search index: it has over 24 MiB")
            )
            try await fhir.expect("404 GET Basic/b")
        }
    }

    /// By searches that find nothing. They also read their SearchParameters.
    private static func resourcesReadForOthers(_ fhir: FHIRClient) async throws -> [Substring?] {
        var counts: [Substring?] = []
        for query in [
            "code=none", "c7=urn:none", "_profile=urn:none", "subject=Patient/p",
            "code=k&c0=urn:none",
        ] {
            let reply = try await fhir.get("Basic?" + query, ["Prefer": "explain"])
            counts.append(
                reply.headers[HTTPField.Name("X-Search-Plan")!]?.split(separator: "=").last)
        }
        return counts
    }

    private static func flaws(_ fhir: FHIRClient) -> [String] {
        fhir.settings.database.metrics.flawedResources.withLock {
            $0.map { "\($0.type) \($0.cause)" }
        }
    }

    @Test func aStoredResourceThatNoEntryHoldsCostsOnlyTheSearchesThatItMayMatch() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            #expect(try await fhir.put("Basic/b", Self.basic).status == 201)
            try await Self.define(copies: 20, fhir)
            #expect(try Self.failed(fhir).count == 1 && Self.flaws(fhir) == ["Basic too large"])
            try await fhir.store("Basic/other 'code':{'coding':[{'code':'j'}]}")
            let values: [String] = [0, 7, 2_500, 4_999].compactMap { Self.long($0).string }
            try await fhir.expect(
                rules: values.map { "Basic?c7=\($0) -> b\n" }.joined() + """
                    Basic?c7:below=4999- -> b
                    Basic?c7:below=5000- ->
                    Basic?code=k -> b
                    Basic?code:not=j -> b
                    Basic?c19:missing=false -> b
                    Basic?_sort=-_id -> other b
                    """)
            let read: [Substring?] = try await Self.resourcesReadForOthers(fhir)
            // The indexer has not seen this version, so the outline must not decide.
            try Self.storeWithoutTerms(
                ["resourceType": "Basic", "id": "b", "code": ["coding": [["code": "new"]]]],
                at: "Basic/b", fhir)
            try await fhir.expect(rules: "Basic?code=new -> b")
            try await fhir.index()
            #expect(try Self.failed(fhir) == [] && Self.flaws(fhir) == [])
            #expect(try await Self.resourcesReadForOthers(fhir) == read && read.first == "0")
        }
    }

    private static let flag: String =
        #"{"resourceType":"Flag","id":"f","status":"active","code":{"text":"a \"b\", {c"},"subject":{"reference":"Patient/ada"},"author":{"reference":"Device/d"}}"#

    /// - Parameter terms: those that its writer has derived; nil leaves them to the indexer.
    private static func storeDamaged(_ text: String, terms: [Bytes]?, _ fhir: FHIRClient) throws {
        let put = PutRequest(key: Bytes("Flag/f".utf8), value: Bytes(text.utf8), checksum: 1)
        let generation: UInt64 = try #require(try fhir.service.reader().derivedState()).generation
        let command = DerivedCommand.txn(
            TxnRequest(success: [.put(put)]), generation: generation,
            terms: terms.map { [DerivedTerms(key: put.key, terms: $0)] } ?? [], guards: [])
        try fhir.service.apply(.derived(command), nil)
    }

    /// Wherever the damage is, no search for its patient may pass as complete, and another patient's must work.
    @Test(arguments: [false, true]) func aDamagedResourceFailsOnlyTheSearchesThatFindIt(
        hasEntry: Bool
    ) async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            try await fhir.store("Flag/g 'subject':{'reference':'Patient/ben'}\nBasic/b")
            #expect(
                try await fhir.put("Flag/f", JSONParser.parse(Bytes(Self.flag.utf8))).status == 201)
            let written: [Bytes]? = try fhir.service.reader().derivedTerms(of: Bytes("Flag/f".utf8))
            let subject: Range<String.Index> = try #require(
                Self.flag.firstRange(of: #""subject":{"reference":"Patient/ada"}"#))
            for at in Self.flag.indices {
                var text: String = Self.flag
                text.replaceSubrange(at...at, with: "~")
                try Self.storeDamaged(text, terms: hasEntry ? written : nil, fhir)
                if hasEntry { try await fhir.expect("202 POST $reindex") }
                try await fhir.index()
                let own: String = try await fhir.ids("Flag?patient=ada")
                #expect(
                    own == "500" || own == "outcome" && !hasEntry && subject.contains(at), "\(text)"
                )
                let other: String = try await fhir.ids("Flag?patient=ben")
                #expect(other.split(separator: " ").sorted() == ["g", "outcome"], "\(text)")
            }
            try await fhir.expect(rules: "Basic -> b")
            #expect(Self.flaws(fhir).contains("Flag damaged"))
        }
    }
}
