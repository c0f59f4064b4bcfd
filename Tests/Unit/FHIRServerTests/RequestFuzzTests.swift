import struct Foundation.Data
import Primitives
import Testing

@Suite struct RequestFuzzTests {
    @Test(arguments: 0..<2 as Range<UInt64>) func digestFields(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let symbols: [UInt8] = Array(":;,=\" \t+/A-é\u{301}".utf8)
        var (accepted, refused) = (0, 0)
        for _ in 0..<1_500 {
            let names: [String] = (0...Int.random(in: 0..<3, using: &random)).map { _ in
                ["sha-256", "sha-512", "md5"].randomElement(using: &random)!
            }
            let members: [String] = names.map { name in
                let digest: [UInt8] = (0..<32).map { _ in .random(in: 0...255, using: &random) }
                return "\(name)=:\(Data(digest).base64EncodedString()):"
                    + ["", "", ";p=1"].randomElement(using: &random)!
            }
            var field: [UInt8] = Array(members.joined(separator: ", ").utf8)
            let known: Int = names.count { $0 != "md5" }
            #expect(try RequestFuzzer.digests(field) == (known == 0 ? nil : known))
            for _ in 0...Int.random(in: 0..<2, using: &random) {
                let at = Int.random(in: field.indices, using: &random)
                field.replaceSubrange(
                    at..<at + .random(in: 0...1, using: &random),
                    with: symbols.shuffled(using: &random).prefix(
                        .random(in: 0...2, using: &random)))
            }
            if try RequestFuzzer.digests(field) == nil { refused += 1 } else { accepted += 1 }
        }
        #expect(accepted > 100 && refused > 100)
    }

    @Test(arguments: 0..<2 as Range<UInt64>) func backportExtensions(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        // The name, the position of its element in `lists`, and a right value.
        let kinds: [(name: String, place: Int, value: String)] = [
            ("filter-criteria", 0, "'valueString':'Flag?status=active'"),
            ("filter-criteria", 0, "'valueString':'patient.name=a'"),
            ("payload-content", 1, "'valueCode':'id-only'"),
            ("payload-content", 1, "'valueCode':'empty'"),
            ("heartbeat-period", 2, "'valueUnsignedInt':30"),
            ("timeout", 2, "'valueUnsignedInt':90"),
            ("max-count", 2, "'valuePositiveInt':5"),
        ]
        let wrongValues: [String] = [
            "'valueInteger':0", "'valueInteger':-1", "'valueDecimal':1.5", "'valueInteger':1e99",
            "'valueString':''", "'valueCode':'all'", "'valueBoolean':true", "'id':'none'",
        ]
        var (accepted, refused) = (0, 0)
        for _ in 0..<1_500 {
            var (lists, isWrong) = ([[String]](repeating: [], count: 5), false)
            let chosen = kinds.shuffled(using: &random).prefix(.random(in: 1...4, using: &random))
            for var kind in chosen {
                let fault = Int.random(in: 0..<20, using: &random)
                if fault == 0 { kind.name += "s" }
                if fault == 1 { kind.name = kind.name.uppercased() }
                if fault == 2 { kind.place = (kind.place + .random(in: 1..<5, using: &random)) % 5 }
                if fault == 3, kind.name != "filter-criteria" {
                    kind.value = wrongValues.randomElement(using: &random)!
                } else if fault == 3 {
                    kind.value = "'valueString':''"
                }
                isWrong = isWrong || fault < 4
                lists[kind.place].append(
                    "{'url':'\(RequestFuzzer.backport)\(kind.name)',\(kind.value)}")
            }
            isWrong = isWrong || chosen.count { $0.name == "payload-content" } > 1
            let each: [String] = lists.map { "'extension':[\($0.joined(separator: ","))]" }
            let text: String =
                "{'_criteria':{\(each[0])},'channel':{'_payload':{\(each[1])},\(each[2]),'_header':[null,{\(each[3])}]},\(each[4])}"
            var bytes: [UInt8] = Array(text.replacing("'", with: "\"").utf8)
            #expect(try RequestFuzzer.options(bytes) == (isWrong ? nil : chosen.count), "\(text)")
            bytes[.random(in: bytes.indices, using: &random)] = Array("0-.?&e_X".utf8)
                .randomElement(
                    using: &random)!
            if try RequestFuzzer.options(bytes) == nil { refused += 1 } else { accepted += 1 }
        }
        #expect(accepted > 100 && refused > 100)
    }
}
