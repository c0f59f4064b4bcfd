import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Logging
import Primitives
import RecordModel
import RecordStore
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

    @Test func aNewParameterLeavesTheIndexInsteadOfAStoredResource() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            #expect(try await fhir.put("Basic/b", Self.basic).status == 201)
            try await fhir.store(
                "SearchParameter/small 'status':'active','code':'small','base':['Basic'],'type':'token','expression':'Basic.code'"
            )
            try await Self.define(copies: 20, fhir)
            func definition() throws -> IndexDefinition? {
                try SearchView(fhir.service.reader()).definition
            }
            #expect(try Self.failed(fhir) == [] && definition()?.excluded.count == 20)
            try await fhir.expect(
                rules: "Basic?small=k -> b\nBasic?c7:below=4999- -> b\nBasic?c7:below=5000- ->")
            #expect(try await fhir.put("Basic/b", Self.basic).status == 200)
            try await fhir.expect("204 DELETE Basic/b\n202 POST $reindex")
            try await fhir.index()
            #expect(try definition()?.excluded == [])
        }
    }

    @Test func aStoredResourceThatNoEntryHoldsIsFoundAndReported() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            // Each word of a name has terms for several parameters.
            let words: String = (0..<64).map { "w\($0)" }.joined(separator: " ")
            let name: JSONValue = ["given": .array(Array(repeating: .string(words), count: 7_000))]
            try Self.storeWithoutTerms(
                ["resourceType": "Patient", "id": "p", "name": [name]], at: "Patient/p", fhir)
            let indexer = FHIRIndexer(
                records: fhir.service, settings: fhir.settings.database,
                logger: Logger(label: "test"))
            #expect(try await !indexer.step())
            #expect(fhir.settings.database.metrics.indexFailures.value == 1)
            try await fhir.expect(rules: "Patient?given=w0 -> p")
            try await fhir.store("Patient/p")
            #expect(try await !indexer.step())
            #expect(fhir.settings.database.metrics.indexFailures.value == 0)
        }
    }
}
