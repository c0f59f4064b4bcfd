import TextFiles
import JSON
import Primitives
import Testing

@testable import FHIRTools

/// Delivers the bytes in chunks of random size.
private func reader(_ bytes: [UInt8], seed: UInt64) -> ByteStream {
    var generator = SeededGenerator(seed: seed)
    var rest = bytes[...]
    return ByteStream {
        let chunk = rest.prefix(Int.random(in: 1...40, using: &generator))
        rest = rest.dropFirst(chunk.count)
        return Array(chunk)
    }
}

private func read(
    _ bytes: [UInt8], as encoding: TextFile.Encoding = .utf8, seed: UInt64 = 0,
    bytesMax: Int = 1 << 20
) throws -> (
    documents: [Document], notices: [Notice]
) {
    var documents: [Document] = []
    var notices: [Notice] = []
    var splitter = DocumentReader(bytesMax: bytesMax, file: "input") { item in
        switch item {
        case .document(let document): documents.append(document)
        case .notice(let notice): notices.append(notice)
        }
    }
    splitter.encoding = encoding
    try splitter.read { reader(bytes, seed: seed) }
    return (documents, notices)
}

private func patient(_ family: String) -> JSONValue {
    ["resourceType": "Patient", "name": [["family": .string(family)]]]
}

private func text(_ value: JSONValue) -> String {
    String(decoding: value.serialized(), as: UTF8.self)
}

private func tar(name: String, content: [UInt8], kind: Unicode.Scalar = "0") -> [UInt8] {
    var header = [UInt8](repeating: 0, count: 512)
    func put(_ text: String, at offset: Int) {
        header.replaceSubrange(offset..<offset + text.utf8.count, with: text.utf8)
    }
    put(name, at: 0)
    put(String(content.count, radix: 8), at: 124)
    header[156] = UInt8(ascii: kind)
    put(String(header.reduce(8 * 32) { $0 + Int($1) }, radix: 8), at: 148)
    return header + content + [UInt8](repeating: 0, count: -content.count & 511)
}

struct ReaderTests {
    /// The stream searches for a line's end in windows of 4,096 bytes.
    @Test(arguments: ["\n", "\r\n", "\r"]) func longLinesInOneChunk(end: String) throws {
        let lines: [[UInt8]] = [4_095, 4_096, 0, 4_097, 8_192, 1].map {
            [UInt8](repeating: 0x61, count: $0)
        }
        var chunks: [[UInt8]] = [Array(lines.joined(separator: Array(end.utf8)))]
        let stream = ByteStream { chunks.popLast() ?? [] }
        var found: [[UInt8]] = []
        while let line = try stream.line(bytesMax: 1 << 20) { found.append(line) }
        #expect(found == lines)
    }

    @Test func encodingsLineEndsAndChunksDoNotChangeTheResources() throws {
        for seed: UInt64 in 0..<200 {
            var generator = SeededGenerator(seed: seed)
            func flip() -> Bool { Bool.random(using: &generator) }
            let end = ["\n", "\r\n", "\r"][Int(seed % 3)]
            var lines: [String] = []
            var (values, numbers): ([JSONValue], [Int?]) = ([], [])
            for index in 0..<Int.random(in: 1...6, using: &generator) {
                while flip() { lines.append(flip() ? "" : " \t") }
                values.append(patient("Zoë 𠮷\u{2028}\(index)"))
                lines.append(text(values[index]))
                numbers.append(lines.count)
            }
            let file =
                (flip() ? "\u{FEFF}" : "") + lines.joined(separator: end) + (flip() ? end : "")
            let little: [UInt8] = file.utf16.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }
            let big: [UInt8] = file.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] }
            let files: [([UInt8], TextFile.Encoding)] = [
                (Array(file.utf8), .utf8), (little, .utf16LittleEndian), (big, .utf16BigEndian),
                ([0xFF, 0xFE] + little, .utf16),
            ]
            for bytes in [little, big] {
                let found = try read(bytes, seed: seed)
                #expect(found.documents.isEmpty, "seed \(seed)")
                #expect(found.notices.map { $0.message.hasSuffix("or give --encoding") } == [true])
            }
            for (bytes, encoding) in files {
                let found = try read(bytes, as: encoding, seed: seed)
                #expect(found.documents.map(\.value) == values, "seed \(seed)")
                #expect(found.documents.map(\.origin.line) == numbers, "seed \(seed)")
                #expect(found.notices.isEmpty, "seed \(seed)")
            }
        }
    }

    @Test func aLongOrBrokenLineCostsOnlyThatLine() throws {
        let good = text(patient("a"))
        for bad in [text(patient(String(repeating: "x", count: 200))), "{\"a\":", "title"] {
            for position in 0..<3 {
                var lines = [good, good]
                lines.insert(bad, at: position)
                let found = try read(Array(lines.joined(separator: "\n").utf8), bytesMax: 100)
                #expect(found.documents.count == 2)
                #expect(found.notices.map(\.line) == [position + 1])
            }
        }
    }

    @Test(arguments: ["\n", "\r\n\r\n", "", " "]) func indentedResourcesMayFollowEachOther(
        gap: String
    ) throws {
        let values = ["a", "}{", "\"}{\\", "]"].map(patient)
        let file = values.map { "{\n  " + text($0).dropFirst().dropLast() + "\n}" }.joined(
            separator: gap)
        let found = try read(Array(file.utf8), bytesMax: 100)
        #expect(found.documents.map(\.value) == values && found.notices.isEmpty)
        let lines = 2 + gap.count(where: \.isNewline)
        #expect(found.documents.map(\.origin.line) == (0..<4).map { 1 + $0 * lines })
    }

    @Test func resourcesAfterAnUnclosedOneAreReportedAsUnread() throws {
        let found = try read(Array("{\n}\n{\n\"a\": {\n}\n{\n}".utf8))
        #expect(found.documents.count == 1)
        #expect(found.notices.last?.message.contains("rest of the file") == true)
    }

    @Test func aStrayBraceDoesNotCutAResourceShort() throws {
        let found = try read(
            Array("{\n\"resourceType\": \"Patient\"\n},\n\"active\": true\n}".utf8))
        #expect(found.documents.isEmpty && found.notices.count == 1)
    }

    @Test(arguments: ["ISO-8859-1", "latin1", "windows-1252", "ISO-8859-15", "UTF-8"])
    func theOptionAndNotTheDeclarationGivesTheEncodingOfXML(encoding: String) throws {
        func file(_ family: [UInt8]) -> [UInt8] {
            let start =
                "<?xml version='1.0' encoding='\(encoding)'?><Patient xmlns='http://hl7.org/fhir'><name><family value='"
            return Array(start.utf8) + family + Array("'/></name></Patient>".utf8)
        }
        let found = try read(file([0xD3, 0x61, 0x92]))
        #expect(found.documents.isEmpty)
        #expect(found.notices.map { $0.message.hasSuffix("or give --encoding") } == [true])
        for (family, encoding) in [
            ([0xD3, 0x61, 0x92], TextFile.Encoding.windows1252), (Array("Óa’".utf8), .utf8),
        ] {
            #expect(try read(file(family), as: encoding).documents.map(\.value) == [patient("Óa’")])
        }
    }

    @Test func anElementIsFoundOnItsLine() throws {
        let file = """

            {
              "text": "a \\" ] , : }", "resourceType": "Patient",
              "name": [
                {"given": []},
                {"use": "old",
                 "family": 1}
              ]
            }
            """
        let document = try #require(try read(Array(file.utf8)).documents.first)
        let locations = ["", ".name", ".name[0].given[0]", ".name[1].family", ".name[2]", ".x"]
        let lines = locations.map { document.origin(of: "Patient" + $0).line }
        #expect(lines == [2, 4, 5, 7, 4, 2])
    }

    @Test func aTruncatedOrDamagedArchiveIsAnError() throws {
        let name = String(repeating: "n", count: 300)
        let archive =
            tar(name: "long", content: Array(name.utf8), kind: "L")
            + tar(name: "cut", content: [1, 2, 3]) + [UInt8](repeating: 0, count: 512)
        func names(_ bytes: [UInt8], totalBytesMax: Int = 1 << 20) throws -> [String] {
            var found: [String] = []
            try TarReader(totalBytesMax: totalBytesMax, input: reader(bytes, seed: 1))
                .forEach { name, _ in found.append(name) }
            return found
        }
        #expect(try names(archive) == [name])
        #expect(throws: ToolError.self) { try names(archive, totalBytesMax: 2000) }
        var generator = SeededGenerator(seed: 1)
        for _ in 0..<100 {
            let cut = Array(archive.prefix(Int.random(in: 0..<archive.count, using: &generator)))
            #expect(throws: ToolError.self) { try names(cut) }
            var damaged = archive
            damaged[Int.random(in: 0..<148, using: &generator)] ^= 0x10
            #expect(throws: ToolError.self) { try names(damaged) }
        }
    }
}

@Suite struct ImportUnitTests {
    @Test(arguments: [
        #" { "id": "a", "resourceType": "Patient", "name": [{"family": "\u00e9\/"}] } "#,
        #"{"resourceType":"Patient","active":true}"#,
    ])
    func aLineGivesTheSameEntryAsItsValue(_ line: String) throws {
        func entry(_ document: Document) throws -> JSONValue {
            let units = try ImportUnit.units(of: document, versions: { _ in [] }, notify: { _ in })
            let entry = try JSONParser.parse(units.flatMap(\.entries))
            #expect(units.flatMap(\.targets) == [entry["request"]?["url"]?.string])
            return [entry["request"] ?? .null, entry["resource"] ?? .null]
        }
        let document = try #require(read(Array(line.utf8)).documents.first)
        #expect(document.lineText == Array(line.utf8))
        #expect(
            try entry(document) == entry(Document(origin: document.origin, value: document.value)))
    }
}
