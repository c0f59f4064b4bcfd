import TextFiles
import FHIRValidation
import Foundation
import JSON

/// One NDJSON line, one of the JSON objects in a file, or a whole XML file.
struct Document {
    var origin: Origin
    var value: JSONValue
    /// The source of JSON that spans several lines; otherwise empty.
    var text: [UInt8] = []
    /// The source of an NDJSON line; otherwise empty.
    var lineText: [UInt8] = []
    /// The whole line, if `value` and `lineText` lack its `data`.
    var binary: LongBinary?
}

/// Splits a file into documents. The content decides the compression and format.
struct DocumentReader {
    enum Item {
        case document(Document)
        case notice(Notice)
    }

    /// A longer line or document is reported and passed over.
    var bytesMax = 64 << 20
    /// Bounds the memory of a parsed document.
    private static let valuesMax = 8_000_000

    let file: String
    let emit: (Item) throws -> Void
    /// If set, receives the file, number and text of each NDJSON line after the first, and must `parse` it.
    var unparsed: ((String, Int, [UInt8]) throws -> Void)?

    /// Whether a Binary's line may have any length. The caller must then use `Document.binary`.
    var takesLongBinaries = false
    var encoding: TextFile.Encoding = .utf8

    /// Reports unreadable input as notices, and throws only the errors of `emit`.
    func read(_ open: () throws -> ByteStream) throws {
        let lines: Lines
        do {
            lines = Lines(
                reader: try open().decompressed().utf8(from: encoding), bytesMax: bytesMax,
                takesLongBinaries: takesLongBinaries)
        } catch {
            return try fail(nil, "\(error)")
        }
        do {
            try split(lines)
        } catch let failure as Lines.Failure {
            try fail(lines.number + 1, "\(failure.cause); the rest of the file was not read")
        }
    }

    private func split(_ lines: Lines) throws {
        guard let first = try lines.nextWithContent() else {
            return try emit(.notice(Notice(.skipped, Origin(file: file), "the file is empty")))
        }
        if first.text.starts(with: [0x50, 0x4B, 3, 4]) {
            return try fail(nil, "this is a zip archive; unpack it first")
        }
        let opening = first.text.first { !$0.isJSONSpace }
        let isXML = opening == UInt8(ascii: "<")
        var next: Lines.Line?
        if !isXML, let value = parseLine(first.text) {
            try emit(
                document(value, line: first.number, lineText: first.text, binary: first.binary))
            next = try lines.nextWithContent()
        } else {
            // Either the start of a longer document, or NDJSON with a bad first line.
            next = try lines.nextWithContent()
            let isNamedNDJSON = ["ndjson", "jsonl"].contains(InputFiles.format(of: file))
            let isBracket = first.text.count { !$0.isJSONSpace } == 1
            let isResourceNext = next.flatMap { parseLine($0.text) }?["resourceType"] != nil
            guard !isXML, !isBracket, isNamedNDJSON || isResourceNext else {
                return try readWhole(first, next, lines, isXML: isXML)
            }
            try parse(first.text, line: first.number)
        }
        while let line = next {
            if let binary = line.binary, let value = parseLine(line.text) {
                try emit(document(value, line: line.number, lineText: line.text, binary: binary))
            } else {
                try unparsed?(file, line.number, line.text) ?? parse(line.text, line: line.number)
            }
            next = try lines.nextWithContent()
        }
    }

    private func readWhole(
        _ first: Lines.Line, _ second: Lines.Line?, _ lines: Lines, isXML: Bool
    ) throws {
        var (text, start, number): ([UInt8], Int, Int) = ([], first.number, first.number)
        var boundaries = JSONBoundaries()
        var lineStart: ArraySlice<UInt8> = []
        var next: Lines.Line? = first
        while let line = next {
            guard line.binary == nil else {
                return try fail(
                    line.number,
                    "a Binary this large must be a line of an NDJSON file; the rest of the file was not read"
                )
            }
            text += repeatElement(0x0A, count: min(line.number - number, bytesMax))
            number = line.number
            var taken = 0
            // A longer line has been cut.
            for offset in isXML || line.text.count > bytesMax
                ? [] : boundaries.starts(in: line.text)
            {
                try parse(
                    text + line.text[taken..<offset], line: start, after: lineStart, keepsText: true
                )
                (text, start, taken) = ([], number, offset)
                lineStart = line.text[..<offset]
            }
            text += line.text[taken...]
            guard text.count <= bytesMax else {
                return try fail(
                    start,
                    "a line or document is limited to \(bytesMax) bytes; the rest of the file was not read"
                )
            }
            next = number == first.number ? second : try lines.next()
        }
        guard isXML else {
            try parse(text, line: start, after: lineStart, keepsText: true)
            if boundaries.hasMissedObjects {
                try fail(start, "brackets do not match, so the rest of the file was not read")
            }
            return
        }
        let value: JSONValue
        do {
            value = try FHIRXML.read(Self.declaringUTF8(text))
        } catch {
            let origin = Origin(file: file, line: first.number + (error.line ?? 1) - 1)
            let message: String = error.message + Self.encodingAdvice(for: text)
            return try emit(.notice(Notice(.error, origin, location: error.path, message)))
        }
        try emit(document(value, line: first.number))
    }

    /// The text is UTF-8 by now, whatever the file declares.
    private static func declaringUTF8(_ xml: [UInt8]) -> [UInt8] {
        let xml = xml.drop(while: \.isJSONSpace)
        guard xml.starts(with: "<?xml".utf8) else { return Array(xml) }
        let declaration = xml.prefix { $0 != UInt8(ascii: ">") }
        let corrected = String(decoding: declaration, as: UTF8.self)
            .replacing(/encoding\s*=\s*["'][\w.-]*["']/, with: "encoding='UTF-8'")
        return Array(corrected.utf8) + xml.dropFirst(declaration.count)
    }

    private static func encodingAdvice(for text: [UInt8]) -> String {
        String(validating: text, as: UTF8.self) == nil
            ? "; save the file as UTF-8, or give --encoding" : ""
    }

    private func parseLine(_ text: [UInt8]) -> JSONValue? {
        text.count > bytesMax ? nil : try? JSONParser.parse(text, valuesMax: Self.valuesMax)
    }

    /// - Parameter lineStart: the bytes before `text` on its first line.
    func parse(
        _ text: [UInt8], line: Int, after lineStart: ArraySlice<UInt8> = [], keepsText: Bool = false
    ) throws {
        guard text.count <= bytesMax else {
            return try fail(line, "a line or document is limited to \(bytesMax) bytes")
        }
        let value: JSONValue
        do {
            value = try JSONParser.parse(text, valuesMax: Self.valuesMax)
        } catch {
            let inFile = error.after(lines: line - 1, lineStart)
            return try fail(inFile.line, "invalid JSON: \(inFile)\(Self.encodingAdvice(for: text))")
        }
        try emit(
            document(
                value, line: line, text: keepsText ? text : [], lineText: keepsText ? [] : text))
    }

    private func document(
        _ value: JSONValue, line: Int, text: [UInt8] = [], lineText: [UInt8] = [],
        binary: LongBinary? = nil
    )
        -> Item
    {
        let origin = Origin(file: file, line: line)
        guard value.array == nil else {
            let message = "a JSON array is not a resource; use a Bundle, or one resource a line"
            return .notice(Notice(.error, origin, message))
        }
        return .document(
            Document(origin: origin, value: value, text: text, lineText: lineText, binary: binary))
    }

    private func fail(_ line: Int?, _ message: String) throws {
        try emit(.notice(Notice(.error, Origin(file: file, line: line), message)))
    }
}

/// Numbered lines without byte order marks, which concatenated files have on later lines too.
private final class Lines {
    typealias Line = (number: Int, text: [UInt8], binary: LongBinary?)
    struct Failure: Error { var cause: any Error }

    private let reader: ByteStream
    private let bytesMax: Int
    private let takesLongBinaries: Bool
    private(set) var number = 0

    init(reader: ByteStream, bytesMax: Int, takesLongBinaries: Bool) {
        self.takesLongBinaries = takesLongBinaries
        self.reader = reader
        self.bytesMax = bytesMax
    }

    func next() throws -> Line? {
        do {
            var (text, long): ([UInt8], LongBinary.Collector?) = ([], nil)
            let hasLine: Bool = try reader.line { piece in
                if long != nil { return try long?.append(Array(piece)) ?? () }
                text += piece.prefix(bytesMax + 1 - text.count)
                guard takesLongBinaries, text.count > LongBinary.lineBytesMax else { return }
                long = try LongBinary.Collector()
                try long?.append(Array(text.withoutByteOrderMark))
            }
            guard hasLine else { return nil }
            var binary: LongBinary?
            if let long { (text, binary) = try long.finish(bytesMax: bytesMax) }
            number += 1
            // A line that was cut must stay too long.
            if text.count <= bytesMax { text.removeFirst(text.withoutByteOrderMark.startIndex) }
            return (number, text, binary)
        } catch {
            throw Failure(cause: error)
        }
    }

    func nextWithContent() throws -> Line? {
        while let line = try next() {
            if line.text.count > bytesMax || !line.text.allSatisfy(\.isJSONSpace) { return line }
        }
        return nil
    }
}

extension UInt8 {
    var isJSONSpace: Bool { self == 0x20 || self == 0x09 || self == 0x0A || self == 0x0D }
}
