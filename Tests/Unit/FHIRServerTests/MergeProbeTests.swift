import FHIRSearch
import FHIRValidation
import Primitives
import RecordModel
import RecordStore
import Testing

/// Compares the identities that the index gives with those from examining every Patient.
@Suite struct MergeProbeTests {
    private static let ids: [String] =
        (9_000_000_000..<9_000_000_100).map { String($0) }.filter { NHSNumber.isValid($0) }
        + ["p", "p1"]

    private static func other(_ id: String, form: Int) -> String {
        switch form {
        case 0: #"{"reference":"Patient/\#(id)"}"#
        case 1: #"{"reference":"Patient/\#(id)/_history/1"}"#
        case 2: #"{"reference":"https://elsewhere.example/fhir/Patient/\#(id)"}"#
        case 3: #"{"identifier":{"system":"\#(NHSNumber.system)","value":"\#(id)"}}"#
        default: #"{"identifier":{"value":"\#(id)"}}"#
        }
    }

    @Test(arguments: [1, 2, 3, 4] as [UInt64])
    func everyFormOfLinkIsFound(seed: UInt64) async throws {
        try await withIndexedFHIR { fhir in
            var chance = IndexOracleTests.Chance(generator: SeededGenerator(seed: seed))
            func compare() throws {
                let reader: RecordReader = try fhir.service.reader()
                let (indexed, plain) = (try SearchView(reader), try SearchView(reader))
                plain.ignoreIndex()
                try #require(indexed.isIndexed)
                for id in Self.ids {
                    let found: PatientIdentity? = try indexed.patientRecords.identity(ofPatient: id)
                    let expected: PatientIdentity? = try plain.patientRecords.identity(
                        ofPatient: id)
                    #expect(found == expected, "seed \(seed), \(id)")
                }
            }
            for round in 0..<6 {
                for id in Self.ids where round == 0 || chance.below(2) == 0 {
                    let other: String = Self.other(
                        Self.ids[chance.below(Self.ids.count)], form: chance.below(5))
                    let type: String = chance.pick("replaced-by", "replaced-by", "seealso")
                    let link: String = chance.pick(
                        "", #","link":[{"other":\#(other),"type":"\#(type)"}]"#)
                    let text: String = #"{"resourceType":"Patient","id":"\#(id)"\#(link)}"#
                    // A key-value write is not checked, and waits for the indexer.
                    let put = PutRequest(key: Bytes("Patient/\(id)".utf8), value: Bytes(text.utf8))
                    _ = try fhir.service.apply(TxnRequest(success: [.put(put)]))
                }
                try compare()
                try await fhir.index()
                try compare()
            }
        }
    }
}
