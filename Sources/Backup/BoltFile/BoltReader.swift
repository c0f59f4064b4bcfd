import Primitives

package struct BoltError: Error, Equatable, Sendable, CustomStringConvertible {
    package var description: String
}

/// Reads the top-level buckets of a bbolt database file (docs/formats/etcd-snapshot.md). The file may be hostile:
/// every offset is checked, and no page is visited more often than the file has pages.
package struct BoltReader {
    /// Returns exactly `count` bytes, which are within the file.
    package typealias Read = (_ offset: Int, _ count: Int) throws -> Bytes

    package static let nodeBytesMax = 128 << 20
    private static let depthMax = 64

    private struct Meta {
        var pageBytes: Int
        var root: UInt64
        var pages: UInt64
        var transaction: UInt64

        init?(_ page: Bytes) {
            var reader = ByteReader(page[16..<80])
            let words = (0..<8).map { _ in (try? reader.read(UInt64.self, "meta")) ?? 0 }
            guard words[0] == 2 << 32 | 0xED0C_DAED,
                words[7] == BoltWriter.checksum(Bytes(page[16..<72]))
            else { return nil }
            pageBytes = Int(words[1] & 0xFFFF_FFFF)
            (root, pages, transaction) = (words[2], words[5], words[6])
            guard 512...1 << 16 ~= pageBytes else { return nil }
        }
    }

    private let read: Read
    private let meta: Meta

    /// nil if the file does not start like a bbolt database.
    package init?(fileBytes: Int, read: @escaping Read) throws {
        guard fileBytes >= 80, let first = Meta(try read(0, 80)) else { return nil }
        let second = fileBytes >= first.pageBytes + 80 ? Meta(try read(first.pageBytes, 80)) : nil
        meta = second.flatMap { $0.transaction > first.transaction ? $0 : nil } ?? first
        self.read = read
        guard meta.pages <= fileBytes / meta.pageBytes else {
            throw BoltError(
                description:
                    "it is truncated: it has \(fileBytes / meta.pageBytes) of \(meta.pages) pages")
        }
    }

    /// Calls `body` with each key and value in key order. A bucket that does not exist is empty.
    package func forEach(
        in bucket: String, _ body: (ArraySlice<UInt8>, ArraySlice<UInt8>) throws -> Void
    ) throws {
        var budget = meta.pages
        var header: Bytes?
        try walk(try node(meta.root, &budget), depth: 0, &budget) { key, value in
            if key.elementsEqual(bucket.utf8) { header = Bytes(value) }
        }
        guard let header else { return }
        do {
            var reader = ByteReader(header)
            let root = try reader.read(UInt64.self, "bucket")
            // A small bucket's only leaf follows its header.
            try walk(
                root == 0 ? Bytes(header.dropFirst(16)) : try node(root, &budget), depth: 0,
                &budget, body)
        } catch let failure as DecodingFailure {
            throw BoltError(description: "bucket \(bucket) is damaged: \(failure)")
        }
    }

    private func node(_ id: UInt64, _ budget: inout UInt64) throws -> Bytes {
        guard id >= 2, id < meta.pages else {
            throw BoltError(description: "page \(id) is outside the file")
        }
        let first = try read(Int(id) * meta.pageBytes, meta.pageBytes)
        var reader = ByteReader(first)
        let stated = try reader.read(UInt64.self, "page")
        let count = 1 + (try reader.read(UInt64.self, "overflow") >> 32)
        guard stated == id, count <= meta.pages - id, count <= budget,
            count <= Self.nodeBytesMax / meta.pageBytes
        else { throw BoltError(description: "page \(id) is damaged, too large or part of a cycle") }
        budget -= count
        return count == 1 ? first : try read(Int(id) * meta.pageBytes, Int(count) * meta.pageBytes)
    }

    private func walk(
        _ page: Bytes, depth: Int, _ budget: inout UInt64,
        _ body: (ArraySlice<UInt8>, ArraySlice<UInt8>) throws -> Void
    ) throws {
        let damaged = BoltError(description: "a node of its tree is damaged")
        guard page.count >= 16, depth < Self.depthMax else { throw damaged }
        var reader = ByteReader(page[8...])
        let kind = try reader.read(UInt16.self, "kind")
        let count = Int(try reader.read(UInt16.self, "count"))
        guard kind == 1 || kind == BoltNode.leafFlag, 16 + 16 * count <= page.count else {
            throw damaged
        }
        for element in stride(from: 16, to: 16 + 16 * count, by: 16) {
            reader = ByteReader(page[(element + 4)...])
            let offset = Int(try reader.read(UInt32.self, "offset"))
            guard kind == BoltNode.leafFlag else {
                try walk(
                    try node(try reader.read(UInt64.self, "child"), &budget), depth: depth + 1,
                    &budget, body)
                continue
            }
            let key = element + offset
            let value = key + Int(try reader.read(UInt32.self, "key size"))
            let end = value + Int(try reader.read(UInt32.self, "value size"))
            guard end <= page.count else { throw damaged }
            try body(page[key..<value], page[value..<end])
        }
    }
}
