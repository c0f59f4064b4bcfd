import NIOCore

/// Reads the header blocks of one connection (HPACK, RFC 7541). Each must be read, in order, also
/// those of requests that are refused: what one says changes what the next one means.
struct HeaderDecoder {
    /// SETTINGS_HEADER_TABLE_SIZE, which this server leaves as it is (RFC 9113 §6.5.2).
    static let tableBytesMax = 4096

    /// Of one block's fields as the table counts them.
    private let listBytesMax: Int
    /// Fields that the client has had remembered, the newest last.
    private var table: CircularBuffer<HeaderField> = []
    private var tableBytes = 0
    /// What the client has limited itself to.
    private var tableLimit = Self.tableBytesMax

    init(listBytesMax: Int) {
        self.listBytesMax = listBytesMax
    }

    /// - Parameter visit: called for each field, in order.
    mutating func decode(
        _ block: ByteBuffer, _ visit: (HeaderField) -> Void
    ) throws(ConnectionFault) {
        let result = block.withUnsafeReadableBytes { bytes -> Result<Void, ConnectionFault> in
            do throws(ConnectionFault) {
                return .success(try decode(bytes, visit))
            } catch {
                return .failure(error)
            }
        }
        try result.get()
    }

    private mutating func decode(
        _ bytes: UnsafeRawBufferPointer, _ visit: (HeaderField) -> Void
    ) throws(ConnectionFault) {
        var reader = HeaderBlockReader(bytes)
        var room = listBytesMax
        var isFirst = true
        while let byte = reader.next {
            let field: HeaderField
            if byte & 0x80 != 0 {
                field = try self.field(try reader.readInteger(prefix: 7))
            } else if byte & 0x40 != 0 {
                field = try literal(&reader, prefix: 6)
                remember(field)
            } else if byte & 0x20 != 0 {
                guard isFirst else {
                    throw ConnectionFault(
                        .compressionError, "an HPACK table size update follows a header field")
                }
                try limitTable(to: try reader.readInteger(prefix: 5))
                continue
            } else {
                field = try literal(&reader, prefix: 4)
            }
            isFirst = false
            room -= field.byteCount
            guard room >= 0 else {
                throw ConnectionFault(
                    .enhanceYourCalm, "the headers exceed SETTINGS_MAX_HEADER_LIST_SIZE")
            }
            visit(field)
        }
    }

    private func literal(
        _ reader: inout HeaderBlockReader, prefix: Int
    ) throws(ConnectionFault) -> HeaderField {
        let index = try reader.readInteger(prefix: prefix)
        let name = index == 0 ? try reader.readString() : try field(index).indexedName
        return HeaderField(name: name, value: try reader.readString())
    }

    /// The fixed fields come first, then the newest (§2.3.3).
    private func field(_ index: Int) throws(ConnectionFault) -> HeaderField {
        let fixed = Self.fixed
        if index > 0, index <= fixed.count { return fixed[index - 1] }
        let age = index - fixed.count - 1
        guard age >= 0, age < table.count else {
            throw ConnectionFault(.compressionError, "an HPACK index is not in the table")
        }
        return table[table.index(table.endIndex, offsetBy: -1 - age)]
    }

    /// A field larger than the table empties it (§4.4).
    private mutating func remember(_ field: HeaderField) {
        let count = field.byteCount
        shrinkTable(to: tableLimit - count)
        guard count <= tableLimit else { return }
        table.append(field)
        tableBytes += count
    }

    private mutating func limitTable(to limit: Int) throws(ConnectionFault) {
        guard limit <= Self.tableBytesMax else {
            throw ConnectionFault(.compressionError, "the HPACK table size exceeds the limit")
        }
        tableLimit = limit
        shrinkTable(to: limit)
    }

    private mutating func shrinkTable(to bytes: Int) {
        while tableBytes > max(bytes, 0), let oldest = table.popFirst() {
            tableBytes -= oldest.byteCount
        }
    }

    /// Appendix A.
    private static let fixed: [HeaderField] = [
        (":authority", ""), (":method", "GET"), (":method", "POST"), (":path", "/"),
        (":path", "/index.html"), (":scheme", "http"), (":scheme", "https"), (":status", "200"),
        (":status", "204"), (":status", "206"), (":status", "304"), (":status", "400"),
        (":status", "404"), (":status", "500"), ("accept-charset", ""),
        ("accept-encoding", "gzip, deflate"), ("accept-language", ""), ("accept-ranges", ""),
        ("accept", ""), ("access-control-allow-origin", ""), ("age", ""), ("allow", ""),
        ("authorization", ""), ("cache-control", ""), ("content-disposition", ""),
        ("content-encoding", ""), ("content-language", ""), ("content-length", ""),
        ("content-location", ""), ("content-range", ""), ("content-type", ""), ("cookie", ""),
        ("date", ""), ("etag", ""), ("expect", ""), ("expires", ""), ("from", ""), ("host", ""),
        ("if-match", ""), ("if-modified-since", ""), ("if-none-match", ""), ("if-range", ""),
        ("if-unmodified-since", ""), ("last-modified", ""), ("link", ""), ("location", ""),
        ("max-forwards", ""), ("proxy-authenticate", ""), ("proxy-authorization", ""),
        ("range", ""), ("referer", ""), ("refresh", ""), ("retry-after", ""), ("server", ""),
        ("set-cookie", ""), ("strict-transport-security", ""), ("transfer-encoding", ""),
        ("user-agent", ""), ("vary", ""), ("via", ""), ("www-authenticate", ""),
    ].map { HeaderField($0.0, $0.1) }
}

/// Integers and strings of a header block (RFC 7541 §5).
private struct HeaderBlockReader {
    /// No count that a block may hold is larger.
    private static let integerMax = 1 << 24

    private let bytes: UnsafeRawBufferPointer
    private var position = 0

    init(_ bytes: UnsafeRawBufferPointer) {
        self.bytes = bytes
    }

    /// Nil at the end.
    var next: UInt8? { position < bytes.count ? bytes[position] : nil }

    /// - Parameter prefix: bits of the first byte that belong to the number.
    mutating func readInteger(prefix: Int) throws(ConnectionFault) -> Int {
        let mask = UInt8(truncatingIfNeeded: (1 << prefix) - 1)
        var value = Int(try readByte() & mask)
        guard value == Int(mask) else { return value }
        var shift = 0
        while true {
            let byte = try readByte()
            value += Int(byte & 0x7F) << shift
            guard value <= Self.integerMax, shift <= 28 else {
                throw ConnectionFault(.compressionError, "an HPACK integer is too large")
            }
            if byte & 0x80 == 0 { return value }
            shift += 7
        }
    }

    mutating func readString() throws(ConnectionFault) -> HeaderString {
        let isCoded = (next ?? 0) & 0x80 != 0
        let count = try readInteger(prefix: 7)
        guard count <= bytes.count - position else {
            throw ConnectionFault(.compressionError, "the header block ends inside a string")
        }
        let raw = UnsafeRawBufferPointer(rebasing: bytes[position..<position + count])
        position += count
        guard isCoded else { return HeaderString(raw) }
        guard let decoded = HuffmanCode.decode(raw) else {
            throw ConnectionFault(.compressionError, "a header has invalid Huffman coding")
        }
        return HeaderString(decoded)
    }

    private mutating func readByte() throws(ConnectionFault) -> UInt8 {
        guard let byte = next else {
            throw ConnectionFault(.compressionError, "the header block ends inside a field")
        }
        position += 1
        return byte
    }
}
