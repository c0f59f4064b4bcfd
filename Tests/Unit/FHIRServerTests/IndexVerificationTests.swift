import FHIRDatabase
import FHIRSearch
import FHIRServer
import Logging
import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// The verification of a restored index, in windows of a few records.
@Suite struct IndexVerificationTests {
    /// Leaves an unverified index, whose entries are not in the order of their keys, and a pass that waits for it.
    private static func restore(_ fhir: FHIRClient) async throws -> [Record] {
        for number in 0..<30 {
            try await fhir.store("Patient/p\(number * 7 % 30) 'name':[{'family':'F\(number)'}]")
        }
        _ = try await fhir.service.submit(.pack(epoch: 1, rows: 0))
        try await fhir.index()
        let reader: RecordReader = try fhir.service.reader()
        var state: DerivedIndexState = try #require(try reader.derivedState())
        state.verification = DerivedIndexState.Verification()
        let row: Bytes = reader.layout.derived(.state)
        var batch = WriteBatch()
        batch.put(row, state.encode(under: row))
        try reader.engine.commit(batch)
        let definition: Bytes = try #require(try reader.derivedDefinition())
        _ = try await fhir.service.submit(
            .begin(generation: state.generation, definition: definition, replacing: state.pass))
        return try reader.range(RangeRequest(range: .prefix(Bytes("Patient/".utf8)))).records
    }

    @Test func aScanFindsExactlyTheEntriesOfItsRange() async throws {
        try await withIndexedFHIR { fhir in
            let records: [Record] = try await Self.restore(fhir)
            let reader: RecordReader = try fhir.service.reader()
            var scan = FingerprintScan(from: records[5].key, hash: KeyedHash(1, 2))
            var (found, expected) = (Set<UInt64>(), Set<UInt64>())
            while !scan.isFinished { found.formUnion(try scan.advance(reader, recordsMax: 7)) }
            for record in records[5..<12] {
                let terms: [Bytes] = try #require(try reader.derivedTerms(of: record.key))
                expected.insert(scan.fingerprint(of: record, with: terms))
            }
            let covered: [Bool] = [4, 5, 11, 12].map { scan.covers(records[$0].key) }
            #expect(found == expected && found.count == 7)
            #expect(covered == [false, true, true, false])
        }
    }

    @Test(arguments: [1, 7, 1_000]) func everyForgeryIsRepaired(windowRecordsMax: Int) async throws
    {
        try await withIndexedFHIR { fhir in
            let records: [Record] = try await Self.restore(fhir)
            let before: RecordReader = try fhir.service.reader()
            let terms: [[Bytes]] = try records.map { try before.derivedTerms(of: $0.key) ?? [] }
            let extra: Bytes = [0xFF, 1]
            // Two records have each other's terms, one lacks a term, and one has a term too many.
            let forged: [(index: Int, terms: [Bytes])] = [
                (0, terms[1]), (1, terms[0]), (14, Array(terms[14].dropLast())),
                (29, terms[29] + [extra]),
            ]
            let entries: [DerivedCommand.Entry] = forged.map {
                DerivedCommand.Entry(
                    revision: records[$0.index].modRevision,
                    terms: DerivedTerms(key: records[$0.index].key, terms: $0.terms))
            }
            let pass: UInt64 = try #require(try before.derivedState()).pass
            _ = try await fhir.service.submit(.step(pass: pass, entries: entries, advance: nil))

            var indexer = FHIRIndexer(
                records: fhir.service, settings: fhir.settings.database,
                logger: Logger(label: "test"))
            indexer.windowRecordsMax = windowRecordsMax
            var steps: Int = 0
            while try await indexer.step(recordsMax: 4) {
                steps += 1
                if steps < 6 {
                    try await fhir.store("Patient/p28 'name':[{'family':'Later\(steps)'}]")
                }
            }
            let after: RecordReader = try fhir.service.reader()
            let state: DerivedIndexState = try #require(try after.derivedState())
            #expect(state.verification == DerivedIndexState.Verification(cursor: nil, repaired: 4))
            #expect(state.cursor == nil)
        }
    }
}
