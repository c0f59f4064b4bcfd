import Foundation
import PrescriptionKit
import Testing

@Suite struct MessageTests {
    private func problem(_ file: Data) -> String {
        do {
            _ = try Message(file)
            return "accepted"
        } catch {
            return error.description
        }
    }

    @Test(arguments: Message.Kind.allCases)
    func savedFormsGiveTheSameMessage(kind: Message.Kind) throws {
        let clean = try sample(kind.rawValue)
        #expect(clean.kind == kind && clean.prescriptionID == prescriptionID)
        let windows = "\u{FEFF}" + (try sampleText(kind.rawValue, ["\n": "\r\n"])).dropLast()
        let littleEndian = windows.utf16.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
        let bigEndian = windows.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
        for bytes in [Array(windows.utf8), littleEndian, bigEndian] {
            #expect(try Message(Data(bytes)) == clean)
        }
    }

    @Test(arguments: [
        [
            "order", "9990000018", "9990000019",
            "subject.identifier.value is not a valid NHS number",
        ],
        ["order", "groupIdentifier", "x", "entry[1].resource.groupIdentifier.value is missing"],
        ["order", "item-2", "item-1", "the same item number"],
        ["order", "Provenance", "Basic", "not signed"],
        ["order", "MedicationRequest", "Basic", "has no MedicationRequest"],
        ["order", "Ibuprofen", #"\u001b[2J"#, "without control characters"],
        ["order", "order-1", "a/b", "identifier.value must be at most 64 letters"],
        ["cancel", "cancelled", "active", "status must be cancelled"],
        ["release", #""id""#, #""x""#, "id is missing"],
        ["release", #""id""#, #""id": "other", "id""#, "two members with the same name"],
        ["release", #""id""#, "id", "not valid JSON near line 3"],
        ["release", "Parameters", "Patient", "resourceType must be Bundle"],
        ["return", "rejected", "draft", "status must be rejected"],
        ["return", "#pharmacist", "#nobody", "requester must refer to exactly one resource"],
        ["dispense", #""0001""#, #""0009""#, "code must be 0001"],
        ["dispense", #""sender""#, #""extension": [{}], "sender""#, "withdraw it"],
    ])
    func anErrorNamesItsCause(row: [String]) throws {
        let found = problem(Data(try sampleText(row[0], [row[1]: row[2]]).utf8))
        #expect(found.contains(row[3]), "\(found)")
    }

    @Test func sizeNestingAndEncodingAreChecked() throws {
        let release = Data(try sampleText("release").utf8)
        let largest = release + Data(repeating: 0x20, count: Message.bytesMax - release.count)
        #expect(problem(largest) == "accepted")
        #expect(problem(largest + [0x20]).contains("larger than 1048576 bytes"))
        #expect(problem(Data(repeating: UInt8(ascii: "["), count: 9999)).contains("32 levels"))
        #expect(problem(Data()).contains("empty"))
        #expect(problem(release + [0xE9]).contains("not UTF-8"))
        let punctuation = try sampleText("order", ["Ibuprofen": #"a \" : [ \\"#])
        #expect(problem(Data(punctuation.utf8)) == "accepted")
    }

    /// Damage never crashes the parser, and never yields an ID that could change a key's structure.
    @Test(arguments: Message.Kind.allCases)
    func seededDamageIsRefusedOrHarmless(kind: Message.Kind) throws {
        let original = Array(try sampleText(kind.rawValue).utf8)
        let alphabet = Array(#"{}[]",:\/ -0e9ux"#.utf8) + [0, 0x0A, 0xFF]
        var seed: UInt64 = 24
        func draw(_ bound: Int) -> Int {
            seed = seed &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(seed >> 33) % bound
        }
        var accepted = 0
        for _ in 0..<300 {
            var bytes = original
            let start = draw(bytes.count - 4)
            let junk = (0..<draw(3)).map { _ in alphabet[draw(alphabet.count)] }
            bytes.replaceSubrange(start..<start + draw(4), with: junk)
            guard let message = try? Message(Data(bytes)) else { continue }
            accepted += 1
            #expect(message.kind == kind)
            #expect(!(message.id + message.sender + message.prescriptionID).contains("/"))
        }
        #expect((1..<300).contains(accepted))
    }
}
