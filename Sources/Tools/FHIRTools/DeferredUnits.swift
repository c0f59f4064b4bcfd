import Foundation
import JSON

/// Units that wait for a resource later in the input. They are kept in an unlinked temporary file,
/// so that memory does not grow with their number.
struct DeferredUnits {
    private static let filterBits = 1 << 24

    private var file: OpenFile?
    /// A one-hash Bloom filter of targets. A false positive only defers one more unit.
    private var filter = [UInt64](repeating: 0, count: filterBits / 64)

    private var binaries: [LongBinary] = []

    var isEmpty: Bool { file == nil }

    /// Whether the unit may write a resource that a deferred unit writes, and so must follow it.
    func mayPrecede(_ unit: ImportUnit) -> Bool {
        !isEmpty && unit.targets.map(Self.bit).contains { filter[$0.word] & $0.mask != 0 }
    }

    mutating func append(_ unit: ImportUnit) throws {
        let file = try self.file ?? OpenFile.temporary()
        self.file = file
        for bit in unit.targets.map(Self.bit) { filter[bit.word] |= bit.mask }
        let header: JSONValue = [
            "file": .string(unit.origin.file),
            "line": unit.origin.line.map { .string("\($0)") } ?? .null,
            "entry": unit.origin.entry.map { .string("\($0)") } ?? .null,
            "targets": .array(unit.targets.map(JSONValue.string)),
            "transaction": .bool(unit.isTransaction),
            "binary": unit.binary == nil ? .null : .string("\(binaries.count)"),
        ]
        if let binary = unit.binary { binaries.append(binary) }
        try file.write(
            header.serialized() + [0x0A] + unit.entries + [0x0A], name: "a temporary file")
    }

    func forEach(_ body: (ImportUnit) throws -> Void) throws {
        guard let file else { return }
        guard lseek(file.descriptor, 0, SEEK_SET) == 0 else {
            throw ToolError.system("cannot rewind a temporary file")
        }
        let reader = ByteStream(file: file)
        while let line = try reader.line(bytesMax: 1 << 30),
            let entries = try reader.line(bytesMax: 1 << 30)
        {
            let header = try JSONParser.parse(line)
            let origin = Origin(
                file: header["file"]?.string ?? "", line: Int(header["line"]?.string ?? ""),
                entry: Int(header["entry"]?.string ?? ""))
            var unit = ImportUnit(
                origin: origin, entries: entries,
                targets: header["targets"]?.array?.compactMap(\.string) ?? [],
                isTransaction: header["transaction"] == .bool(true))
            unit.binary = Int(header["binary"]?.string ?? "").map { binaries[$0] }
            try body(unit)
        }
    }

    private static func bit(_ target: String) -> (word: Int, mask: UInt64) {
        let index = target.hashValue & (filterBits - 1)
        return (index / 64, 1 << UInt64(index % 64))
    }
}
