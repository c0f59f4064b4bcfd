import Primitives
import Testing
import YAMLReading

@Suite struct YAMLValueTests {
    private func read(_ text: String) throws -> String {
        flowStyle(try YAMLValue(parsing: Array(text.utf8)))
    }

    private func failure(_ text: String) -> String { failure(Array(text.utf8)) }

    private func failure(_ bytes: [UInt8]) -> String {
        do { return "accepted: \(try YAMLValue(parsing: bytes))" } catch { return "\(error)" }
    }

    @Test func scalarsStayAsWritten() throws {
        #expect(
            try read("[no, 010, 1e3, ~, null, 'null', !!str null, '']")
                == #"["no", "010", "1e3", ~, ~, "null", "null", ""]"#)
        #expect(try read("null:") == #"{? "null" : ~}"#)
        #expect(try read("a: &x [1]\nb: *x") == read("{a: [1], b: [1]}"))
        for empty in ["", "# comment\n", "---\n"] { #expect(try read(empty) == "~") }
    }

    @Test func errorsNameTheirLine() {
        #expect(failure("a: 1\nb: 2\n'a': 3") == "line 3: duplicate key \"a\", see line 1")
        #expect(failure("a: 1\n---\nb: 2").hasPrefix("line 2: a second document"))
        #expect(failure("---\n---\n").hasPrefix("line 2: a second document"))
        #expect(failure("a: 1\n[b]: 2").hasPrefix("line 2: a key must be text"))
        #expect(failure("a: 1\nb: *c").hasPrefix("line 2: the alias *c"))
        #expect(failure("a: &c [*c]").hasPrefix("line 1: the alias *c"))
        #expect(failure("a: 1\nb: !!binary AA==").hasPrefix("line 2: the tag"))
        #expect(failure("a:\n\tb: 1").hasPrefix("line 2: found character"))
        #expect(failure(Array("a: 1\nb: Zo".utf8) + [0xEB, 10, 10]).hasPrefix("line 2: invalid"))
    }

    @Test func limitsApplyWithAliasesExpanded() throws {
        func nested(_ depth: Int, around inner: String = "") -> String {
            String(repeating: "[", count: depth) + inner + String(repeating: "]", count: depth)
        }
        #expect(try read(nested(YAMLValue.depthMax)) == nested(YAMLValue.depthMax))
        for deep in [
            nested(YAMLValue.depthMax + 1), nested(400_000),
            "a: &a \(nested(20))\nb: \(nested(20, around: "*a"))",
        ] {
            #expect(failure(deep).hasSuffix("nested deeper than 32 levels"))
        }
        let bomb = (1...25).map { "k\($0): &k\($0) [*k\($0 - 1), *k\($0 - 1), *k\($0 - 1)]\n" }
        #expect(failure("k0: &k0 ''\n" + bomb.joined()).hasSuffix("with aliases expanded"))
        let long = String(repeating: "x", count: YAMLValue.bytesMax / 2)
        #expect(failure("[&a \(long), *a, *a]").hasSuffix("with aliases expanded"))
        #expect(failure(long + long + "x") == "the file is larger than 1048576 bytes")
    }

    @Test(arguments: 0..<200 as Range<UInt64>)
    func everyEncodingOfADocumentReadsTheSame(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let document = RandomDocument(using: &generator)
        let clean = try YAMLValue(parsing: Array(document.block.utf8))
        #expect(flowStyle(clean) == document.flow)
        let windows = document.block.split(separator: "\n").joined(separator: "\r\n")
        let units = Array(("\u{FEFF}" + windows).utf16)
        let variants: [[UInt8]] = [
            Array(windows.utf8), Array(("\u{FEFF}" + document.block).utf8),
            units.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] },
            units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] },
        ]
        for variant in variants { #expect(try YAMLValue(parsing: variant) == clean) }
    }

    @Test(arguments: 0..<200 as Range<UInt64>)
    func damagedDocumentsAreRejectedOrSurviveARoundTrip(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var bytes = Array(RandomDocument(using: &generator).block.utf8)
        let syntax = Array("[]{}&*!|>'\"%?:,-#\\ \t\n\0".utf8) + [0xFF]
        for _ in 0..<20 {
            bytes[Int.random(in: bytes.indices, using: &generator)] =
                syntax[Int.random(in: syntax.indices, using: &generator)]
            #expect(fuzzYAML(bytes), "\(bytes)")
        }
    }
}

/// A mapping in block style, and what `flowStyle` must make of it.
private struct RandomDocument {
    private static let words = ["no", "007", "Zoë", "a b", "http://h:1/#x", "🩺", "1.50"]
    var block = ""
    var flow = ""

    init(indent: String = "", using generator: inout SeededGenerator) {
        var entries: [String] = []
        let count = Int.random(in: 1...4, using: &generator)
        for key in Self.words.shuffled(using: &generator).prefix(count) {
            let items = Self.words.shuffled(using: &generator).prefix(2)
            let value: String
            block += "\(indent)\(key):"
            switch Int.random(in: 0..<(indent.count < 6 ? 4 : 3), using: &generator) {
            case 0:
                block += " # empty\n"
                value = "~"
            case 1:
                block += " \(items[0])\n"
                value = quoted(items[0])
            case 2:
                block += "\n" + items.map { "\(indent)- \($0)\n" }.joined()
                value = "[\(items.map(quoted).joined(separator: ", "))]"
            default:
                let inner = RandomDocument(indent: indent + "  ", using: &generator)
                block += "\n" + inner.block
                value = inner.flow
            }
            entries.append("? \(quoted(key)) : \(value)")
        }
        flow = "{\(entries.joined(separator: ", "))}"
    }
}
