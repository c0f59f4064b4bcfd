import EarlierTerms
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import NHSRecords
import Primitives
import RecordModel
import Testing

@testable import RecordStore

extension FHIRClient {
    /// Replaces the index by one of another extractor, whose entries have no term at all.
    func forgeIndex(_ definition: String = #"{"version":4,"parameters":[],"inherited":[]}"#) throws
    {
        let before: UInt64 = try service.reader().derivedState()?.pass ?? 0
        try service.apply(
            .derived(.begin(generation: 4, definition: Bytes(definition.utf8), replacing: before)),
            nil)
        let reader = try service.reader()
        let entries = try reader.range(RangeRequest(range: .everything)).records.map {
            DerivedCommand.Entry(
                revision: $0.modRevision, terms: DerivedTerms(key: $0.key, terms: []))
        }
        let isFinished: Bool = !definition.contains(#""version":5"#)
        try service.apply(
            .derived(
                .step(
                    pass: try reader.derivedState()?.pass ?? 0, entries: entries,
                    advance: isFinished ? .init(from: [], to: nil) : nil)), nil)
    }
}

@Suite struct RecordTermTests {
    private static let system = "https://fhir.nhs.uk/Id/nhs-number"

    private static func terms(of key: String, _ fhir: FHIRClient) throws -> [String] {
        try #require(try fhir.service.reader().record(Bytes(key.utf8))).terms.map {
            String(decoding: $0.name + Bytes("=".utf8) + $0.value, as: UTF8.self)
        }
    }

    @Test func fromLevelSixAVersionHasOnlyItsNHSNumbers() async throws {
        try await withIndexedFHIR { fhir throws in
            let person = patient("p", identifier: (Self.system, "9990000018"))
            fhir.service.setClusterLevel(.five)
            #expect(try await fhir.put("Patient/p", person).status == 201)
            #expect(try Self.terms(of: "Patient/p", fhir).contains("Patient.family=chalmers"))
            fhir.service.setClusterLevel(.six)
            #expect(try await fhir.get("Patient?family=chalmers").found == ["Patient/p"])
            let renamed = patient("p", family: "Ng", identifier: (Self.system, "9990000018"))
            #expect(try await fhir.put("Patient/p", renamed).status == 200)
            #expect(
                try Self.terms(of: "Patient/p", fhir) == [
                    "Patient.identifier|=\(Self.system)\u{0}9990000018"
                ])
            #expect(
                try await fhir.put("Patient/q", patient("q", identifier: ("s", "1"))).status == 201)
            #expect(try Self.terms(of: "Patient/q", fhir) == [])
        }
    }

    /// Release 0.5.0 gives the same.
    @Test func atLevelFiveAResourceHasTheTermsOfItsElements() throws {
        let resource: JSONValue = [
            "identifier": [
                ["system": "urn:s", "value": "1"], ["value": "2"], ["system": "urn:t"], [:], 7,
            ],
            "name": [["family": "Ü", "given": ["A", "b"]], ["family": 5]],
            "birthDate": "1970", "gender": ["male", 3],
        ]
        let terms = RecordTerms.of(
            try #require(resource.object), type: "Patient", id: "p", level: .five)
        let (start, end): (Bytes, Bytes) = (
            [0x80, 0, 0, 0, 0, 0, 0, 0], [0x80, 0, 0x1C, 0xAE, 0x8C, 0x13, 0xE0, 0]
        )
        let texts: [String: [String]] = [
            "_id": ["p"], "identifier": ["1", "2"],
            "identifier|": ["urn:s\u{0}1", "\u{0}2", "urn:t\0"],
            "family": ["u"], "family:exact": ["Ü"], "given": ["a", "b"], "given:exact": ["A", "b"],
            "gender": ["male"], "gender|": ["http://hl7.org/fhir/administrative-gender\0male"],
        ]
        var expected: [String: [Bytes]] = texts.mapValues { $0.map { Bytes($0.utf8) } }
        (expected["birthdate"], expected["birthdate:end"]) = ([start + end], [end])
        let found = Dictionary(grouping: terms) {
            String(decoding: $0.name.dropFirst(8), as: UTF8.self)
        }
        #expect(found.mapValues { $0.map(\.value) } == expected)
    }

    /// A query by one of them would miss the versions that have been written at level 6.
    @Test func everyTermOfLevelFiveIsRefusedInQueriesAndConditions() async throws {
        let resource: JSONValue = [
            "identifier": [["system": "urn:local", "value": "A1"]], "gender": "female",
            "birthDate": "1970-06-01", "name": [["family": "Okafor", "given": ["Ada"]]],
        ]
        let tree = try #require(resource.object)
        let terms = ResourceType.all.flatMap {
            RecordTerms.of(tree, type: $0, id: "a", level: .five)
        }
        #expect(terms.count == 392)
        let reader = try TestRecordService().reader()
        let own = TermMatch(name: Bytes("Order.identifier".utf8), values: .prefix([]))
        #expect(
            try reader.query(RecordQuery(clauses: [.init(anyOf: [own])], limit: 1)).records == [])
        var messages: [String] = []
        for term in terms {
            let write = RecordWrite(key: [1], change: .delete, conditions: [.termUnused(term)])
            let body = Command.Body.write(RecordBatch([write]), nil)
            #expect(
                body.resourceWriteRefusal(in: .default, retiredTerms: .fhir) { _ in false } == nil)
            let refusal = try #require(
                body.resourceWriteRefusal(in: .fhir, retiredTerms: .fhir) { _ in false })
            let match = TermMatch(name: term.name, values: .exact(term.value))
            #expect(throws: RecordReadFailure.refused(refusal)) {
                try reader.query(
                    RecordQuery(clauses: [.init(anyOf: [own]), .init(anyOf: [match])], limit: 1))
            }
            if case .malformed(let text) = refusal { messages.append(text) }
        }
        for search in ["family:exact=VALUE", "identifier=SYSTEM|VALUE", "_id=VALUE"] {
            #expect(
                messages.contains { $0.contains("FHIR search Patient?\(search),") }, "\(search)")
        }
        #expect(messages.count { $0.contains("search Patient?birthdate=VALUE,") } == 2)
    }

    @Test(arguments: [ClusterLevel.five, .six], ["identifier=s|1", "_id=p"])
    func aConditionNoticesOnlyTheWritesThatMayMatch(level: ClusterLevel, criteria: String)
        async throws
    {
        for (id, status) in [("other", 201), ("p", 200)] {
            try await withIndexedFHIR { fhir throws in
                fhir.service.setClusterLevel(level)
                let tree = patient(id, identifier: ("s", id == "p" ? "1" : "2"))
                let put = try KeptResource(tree, type: "Patient", id: id, method: .put).put(
                    at: level)
                let definition = try #require(
                    IndexDefinition(
                        decoding: try fhir.service.reader().derivedDefinition() ?? [], .nhs))
                let command = DerivedCommand.txn(
                    TxnRequest(success: [.put(put)]), generation: definition.generation,
                    terms: [definition.terms(of: tree.object, key: put.key)], guards: [])
                fhir.service.interfere { _ = try? $0.apply(.derived(command), nil) }
                let before: Int = fhir.service.executed
                let reply = try await fhir.put(
                    "Patient?" + criteria.replacing("|", with: "%7C"),
                    patient("p", identifier: ("s", "1")))
                // The other write, and one attempt or two.
                let commands: Int = fhir.service.executed - before
                #expect(
                    reply.status == status && commands == (id == "p" ? 3 : 2),
                    "\(id) \(reply.issue)")
            }
        }
    }

    /// The second is the first pass of release 0.5.0 over an index of release 0.4.0.
    @Test(arguments: [
        #"{"version":2,"parameters":[],"inherited":[]}"#,
        #"{"version":5,"parameters":[],"inherited":[],"inheritsWords":true}"#,
    ])
    func anIndexOfAnEarlierExtractorIsNeverTrusted(definition: String) async throws {
        try await withFHIR { limits in
            limits.search.unindexedMax = 2
        } _: { fhir in
            try await fhir.index()
            try await fhir.store(
                "Patient/a 'gender':'male'\nPatient/b\nPatient/c\nPractitioner/d 'gender':'male'")
            try fhir.forgeIndex(definition)
            for _ in 0..<2 {
                let progress = try await fhir.get("$reindex").body["parameter"]?.array?.first
                #expect(progress?["valueCode"] != "completed")
                #expect(try await fhir.get("Practitioner?gender=male").found == ["Practitioner/d"])
                #expect(try await fhir.get("Patient?gender=male").status == 503)
                #expect(
                    try await fhir.post("Patient", patient(), ["If-None-Exist": "gender=male"])
                        .status == 503)
                try await fhir.index(steps: 1, recordsMax: 1)
            }
            try await fhir.index()
            #expect(try await fhir.get("Patient?gender=male").found == ["Patient/a"])
        }
    }
}
