import JSON
import Primitives
import Testing

@testable import NHSRecords

@Suite struct MessageShortcutTests {
    private static let alphabet: [Character] = Array("0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ+")

    /// ISO/IEC 7064 MOD 37-2, as the standard states it.
    private static func isValid(_ id: String) -> Bool {
        let groups = id.uppercased().split(separator: "-", omittingEmptySubsequences: false)
        let values = groups.joined().compactMap(alphabet.firstIndex(of:))
        return id.allSatisfy(\.isASCII) && groups.map(\.count) == [6, 6, 6] && values.count == 18
            && !values.dropLast().contains(36) && values.reduce(0) { ($0 * 2 + $1) % 37 } == 1
    }

    @Test func prescriptionIDsAgreeWithTheStandard() throws {
        var generator = SeededGenerator(seed: 1)
        let others = Array("az+-`{@[/: ıſ")
        var valid = 0
        for round in 0..<200 {
            var stem = try (0..<19).map { _ in
                try #require(Self.alphabet.dropLast().randomElement(using: &generator))
            }
            (stem[6], stem[13]) = ("-", "-")
            if round % 2 == 1 {
                let other = try #require(others.randomElement(using: &generator))
                stem[Int.random(in: 0..<19, using: &generator)] = other
            }
            for check in Self.alphabet {
                let text = String(stem + [check])
                let id = PrescriptionID(text)
                #expect(id?.text == (Self.isValid(text) ? text.uppercased() : nil), "\(text)")
                guard let id else { continue }
                #expect(id.taskID == "eps-" + String(id.text.map { $0 == "+" ? "." : $0 }))
                valid += 1
            }
        }
        #expect((100..<200).contains(valid))
    }

    /// Each member is sent as it should be, or with a fault that has one meaning.
    @Test func anyMixtureOfFaultsIsCorrected() throws {
        let uuid = "0f4a9f3e-6d0b-4c7e-9a51-2f6f1c8f7b10"
        let members: [(right: String?, wrong: String)] = [
            (
                #""substitution":{"allowedBoolean":true}"#,
                #""substitution":{"allowedBoolean":"true"}"#
            ),
            (#""doNotPerform":false"#, #""doNotPerform":"false""#),
            (
                #""dosageInstruction":[{"text":"true"},{"sequence":-2},{"text":"7"}]"#,
                #""dosageInstruction":[{"text":"true"},{"sequence":"-2"},{"text":"7"}]"#
            ),
            (
                #""dispenseRequest":{"quantity":{"value":1.50,"unit":"tablet"}}"#,
                #""dispenseRequest":{"quantity":{"value":"1.50","code":null,"unit":"tablet"}}"#
            ),
            (
                #""contained":[{"resourceType":"Practitioner","id":"\#(uuid)"}]"#,
                #""contained":[{"resourceType":"Practitioner","id":"urn:uuid:\#(uuid)"}]"#
            ),
            (
                ##""requester":{"reference":"#\##(uuid)"}"##,
                ##""requester":{"reference":"#urn:uuid:\##(uuid)"}"##
            ),
            (nil, #""note":[]"#), (nil, #""priority":null"#),
            (#""unknown":null"#, #""unknown":null"#),
            (#""status":"active""#, #""status":"active""#),
        ]
        func resource(_ members: [String]) throws -> JSONValue {
            let all = [#""resourceType":"MedicationRequest""#] + members
            return try JSONParser.parse(Array("{\(all.joined(separator: ","))}".utf8))
        }
        var generator = SeededGenerator(seed: 2)
        for _ in 0..<200 {
            let order = members.shuffled(using: &generator)
            let sent = order.compactMap { Bool.random(using: &generator) ? $0.wrong : $0.right }
            let corrected = LenientJSON.corrected(try resource(sent))
            #expect(try corrected.serialized() == resource(order.compactMap(\.right)).serialized())
        }
    }
}
