/// Reads ustar archives, with GNU and pax long names (POSIX `pax`, "ustar Interchange Format").
struct TarReader {
    var fileBytesMax = 64 << 20
    var totalBytesMax = 1 << 30
    private static let blockBytes = 512

    let input: ByteStream

    /// Calls `body` with the path and content of each entry except directories. The content is nil
    /// for links and devices.
    func forEach(_ body: (String, [UInt8]?) throws -> Void) throws {
        var longName: String?
        var total = 0
        func read(_ count: Int) throws -> [UInt8] {
            total += count
            guard total <= totalBytesMax else {
                throw ToolError("the unpacked archive exceeds \(totalBytesMax) bytes")
            }
            return try input.read(count)
        }
        while true {
            let header = try read(Self.blockBytes)
            guard header.count == Self.blockBytes else {
                throw ToolError("not a tar archive, or a truncated one")
            }
            if header.allSatisfy({ $0 == 0 }) { break }
            let sum = header.indices.reduce(0) { $0 + (148..<156 ~= $1 ? 32 : Int(header[$1])) }
            guard Self.octal(header[148..<156]) == sum, let size = Self.octal(header[124..<136])
            else { throw ToolError("not a tar archive, or a damaged one") }
            let prefix =
                header[257..<263].elementsEqual("ustar\0".utf8) ? Self.text(header[345..<500]) : ""
            let name = longName ?? (prefix.isEmpty ? "" : prefix + "/") + Self.text(header[..<100])
            guard size <= fileBytesMax else {
                throw ToolError("\(name) in the archive exceeds \(fileBytesMax) bytes")
            }
            let content = try read(size)
            guard content.count == size else { throw ToolError("the archive is truncated") }
            _ = try read(-size & (Self.blockBytes - 1))
            switch Unicode.Scalar(header[156]) {
            case "L": longName = Self.text(content[...])
            case "x": longName = try Self.paxPath(content) ?? longName
            case "g", "K": break
            case "5": longName = nil
            case let kind:
                longName = nil
                try body(name, kind == "0" || kind == "\0" ? content : nil)
            }
        }
        // Reading to the end checks gzip's checksum.
        while try !read(Self.blockBytes).isEmpty {}
    }

    private static func text(_ field: ArraySlice<UInt8>) -> String {
        String(decoding: field.prefix { $0 != 0 }, as: UTF8.self)
    }

    private static func octal(_ field: ArraySlice<UInt8>) -> Int? {
        UInt(text(field).filter { $0 != " " }, radix: 8).map { Int($0) }
    }

    /// Records have the form `LENGTH key=value\n`.
    private static func paxPath(_ content: [UInt8]) throws -> String? {
        var rest = content[...]
        var path: String?
        while !rest.isEmpty {
            let digits = rest.prefix { $0 != 0x20 }
            guard let length = Int(text(digits)), length > digits.count + 1, length <= rest.count
            else { throw ToolError("the archive has a damaged pax header") }
            let record = rest.prefix(length - 1).dropFirst(digits.count + 1)
            if record.starts(with: "path=".utf8) { path = text(record.dropFirst(5)) }
            rest = rest.dropFirst(length)
        }
        return path
    }
}
