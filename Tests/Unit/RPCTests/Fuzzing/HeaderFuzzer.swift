import NIOCore

#if !LIBFUZZER
    @testable import RPC
#endif

/// Properties of the HPACK decoder.
enum HeaderFuzzer {
    /// Any bytes are either rejected or decoded to a list within the size limit.
    static func decodeArbitraryBlocks(_ input: inout FuzzInput) throws {
        let limit = 2000
        var decoder = HeaderDecoder(listBytesMax: limit)
        while !input.isEmpty {
            var size = 0
            let block = ByteBuffer(bytes: input.bytes(below: 256))
            let result: Void? = try? decoder.decode(block) { size += $0.byteCount }
            try FuzzFailure.check(size <= limit, "decoded \(size) bytes, limit \(limit)")
            if result == nil { return }
        }
    }

    /// The decoder's dynamic table stays in step with that of an encoder that works on bytes.
    static func compareWithEncoder(_ input: inout FuzzInput) throws {
        var encoder = ModelEncoder()
        var decoder = HeaderDecoder(listBytesMax: 1 << 20)
        while !input.isEmpty {
            let (block, sent) = encoder.nextBlock(&input)
            var decoded: [HeaderField] = []
            try decoder.decode(ByteBuffer(bytes: block)) { decoded.append($0) }
            try FuzzFailure.check(decoded.count == sent.count, "wrong number of fields")
            for (field, expected) in zip(decoded, sent) {
                try FuzzFailure.check(
                    field.name == String(decoding: expected.name, as: UTF8.self)
                        && field.value == String(decoding: expected.value, as: UTF8.self),
                    "decoded a different field")
                try FuzzFailure.check(
                    field.byteCount == expected.size,
                    "counted \(field.byteCount) bytes for a field of \(expected.size)")
            }
            // The first index past the encoder's table must be unknown to the decoder too.
            var probe = decoder
            let past = ByteBuffer(bytes: ModelEncoder.integer(62 + encoder.table.count, 7, 0x80))
            let result: Void? = try? probe.decode(past) { _ in }
            try FuzzFailure.check(result == nil, "the decoder kept an evicted entry")
        }
    }
}

/// An HPACK encoder (RFC 7541 §4, §6) without Huffman coding whose choices come from the input.
struct ModelEncoder {
    struct Field {
        var name: [UInt8]
        var value: [UInt8]
        var size: Int { name.count + value.count + 32 }
    }

    /// Newest first.
    private(set) var table: [Field] = []
    private var limit = 4096

    mutating func nextBlock(_ input: inout FuzzInput) -> (block: [UInt8], fields: [Field]) {
        var block: [UInt8] = []
        var fields: [Field] = []
        if input.byte() % 16 == 1 {
            limit = input.number(below: 4097)
            block += Self.integer(limit, 5, 0x20)
            evict()
        }
        for _ in 0...input.number(below: 4) {
            let choice = input.byte()
            let index = table.isEmpty || choice & 1 == 0 ? nil : input.number(below: table.count)
            if let index, choice & 2 == 0 {
                block += Self.integer(62 + index, 7, 0x80)
                fields.append(table[index])
                continue
            }
            let name = index.map { table[$0].name } ?? input.string(runBelow: 1500)
            let field = Field(name: name, value: input.string(runBelow: 4200))
            let isIndexed = choice & 12 != 0
            let nameIndex = index.map { 62 + $0 } ?? 0
            block +=
                isIndexed
                ? Self.integer(nameIndex, 6, 0x40) : Self.integer(nameIndex, 4, choice & 16)
            if index == nil { block += Self.string(name) }
            block += Self.string(field.value)
            fields.append(field)
            if isIndexed {
                table.insert(field, at: 0)
                evict()
            }
        }
        return (block, fields)
    }

    private mutating func evict() {
        while table.reduce(0, { $0 + $1.size }) > limit { table.removeLast() }
    }

    static func string(_ bytes: [UInt8]) -> [UInt8] { integer(bytes.count, 7, 0) + bytes }

    static func integer(_ value: Int, _ prefixBits: Int, _ flags: UInt8) -> [UInt8] {
        let mask = (1 << prefixBits) - 1
        if value < mask { return [flags | UInt8(value)] }
        var bytes = [flags | UInt8(mask)]
        var rest = value - mask
        while rest >= 128 {
            bytes.append(UInt8(rest & 127) | 128)
            rest >>= 7
        }
        return bytes + [UInt8(rest)]
    }
}
