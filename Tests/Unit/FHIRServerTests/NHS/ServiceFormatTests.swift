import FHIRCore
import JSON
import NHSRecords
import Primitives
import RecordModel
import Testing

@testable import FHIRDatabase
@testable import FHIRSearch
@testable import NHSAPI
@testable import NHSStore

/// The services' calls and terms are those of release 0.5.0, which runs beside this one.
@Suite struct ServiceFormatTests {
    /// Decodes the fields as the database encodes them, and encodes them again.
    private func decoded<Work: PartitionWork>(
        _: Work.Type, call: [any WireValue], reply: [any WireValue]
    ) throws -> (Work, Work.Reply) {
        var (sent, again) = (ByteWriter(), ByteWriter())
        for field in call + reply { field.write(to: &sent) }
        var wire = ByteReader(sent.bytes)
        let (work, result) = (try Work(from: &wire), try Work.reply(from: &wire))
        try wire.expectEnd()
        work.write(to: &again)
        Work.write(result, to: &again)
        #expect(again.bytes == sent.bytes)
        return (work, result)
    }

    @Test func theCallsKeepTheirNumbers() {
        let numbers: [Int] = NHSRules().work.map { $0.number }
        #expect(numbers == [15, 31, 50])
        #expect(numbers.allSatisfy { PartitionCallKind(rawValue: $0)?.type == nil })
        let neighbours: [PartitionCallKind] = [.identities, .holds, .part, .joins, .notes]
        #expect(neighbours.map(\.rawValue) == [14, 16, 19, 30, 32])
    }

    @Test func aQueueCallKeepsItsFields() throws {
        let key = Bytes("Task/eps-1".utf8)
        let (call, reply) = try decoded(
            QueueCall.self, call: ["FA001", 1 << 41, [key], true, 1, key, Int?(3), -5, 300],
            reply: [2, key, Int?.none, 7, 8, key, Int?(5), 9, 10])
        #expect(call.pharmacy == "FA001" && call.now == 1 << 41 && call.withRechecks)
        #expect(call.excluding == [key])
        let entries: [PharmacyQueue.Entry] = call.deferring + reply
        #expect(entries.map(\.reason) == [.failed, nil, .urgent])
        #expect(entries.map(\.time) == [-5, 7, 9])
        #expect(entries.map(\.revision.rawValue) == [300, 8, 10])
        #expect(throws: DecodingFailure.self) {
            try decoded(
                QueueCall.self, call: ["A", 0, 0, false, 0], reply: [1, key, Int?(6), 0, 0])
        }
    }

    @Test(arguments: [nil, "", "ab 7 0"] as [String?])
    func aNominationsCallKeepsItsFields(cursor: String?) throws {
        let (call, reply) = try decoded(
            NominationsCall.self, call: ["FA001", cursor, true],
            reply: [["9000000009", "9000000017"], cursor, false])
        #expect(call.pharmacy == "FA001" && call.cursor == cursor && call.isPart)
        #expect(reply.numbers == ["9000000009", "9000000017"])
        #expect(reply.cursor == cursor && !reply.hasMore)
    }

    @Test func anExceptionRequestKeepsItsFields() throws {
        let (call, reply) = try decoded(
            ExceptionRequest.self, call: [Bytes(#"["rows","24"]"#.utf8)],
            reply: [[Bytes(#"["2461"]"#.utf8)]])
        #expect(call.verb == .rows && call.arguments == ["24"])
        #expect(reply == [["2461"]])
    }

    @Test func aNominationKeepsItsTerm() throws {
        let url = "https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-NominatedPharmacy"
        let patient = JSONObject([
            "resourceType": "Patient", "id": "9000000009",
            "extension": [
                ["url": .string(url), "valueReference": ["identifier": ["value": "FA001"]]]
            ],
        ])
        let definition = IndexDefinition(
            [], NHSRules().terms, inherited: nil, unindexed: UnindexedParameters())
        let terms = definition.terms(of: patient, key: Bytes("Patient/9000000009".utf8)).terms
        let expected: Bytes = [Term.typeByte("Patient"), 0xFE, 7] + Bytes("FA001".utf8) + [0]
        #expect(terms?.contains(expected) == true)
    }
}
