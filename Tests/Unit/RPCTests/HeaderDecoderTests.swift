import NIOCore
import NIOHPACK
import Testing

@testable import RPC

/// Header blocks that another implementation has written, and blocks that nobody should write.
@Suite struct HeaderDecoderTests {
    private static func decode(
        _ block: ByteBuffer, with decoder: inout HeaderDecoder
    ) throws -> [[String]] {
        var fields: [[String]] = []
        try decoder.decode(block) { fields.append([$0.name, $0.value]) }
        return fields
    }

    /// Lists of fields, some of which come again, so that the table is filled, used and emptied.
    @Test func whatNIOEncodesIsRead() throws {
        let seed = UInt64.random(in: .min ... .max)
        print("HeaderDecoderTests.whatNIOEncodesIsRead seed \(seed)")
        var generator = SplitMix(state: seed)
        let names = [
            ":path", ":authority", "content-type", "grpc-timeout", "x-request-id", "te", "cookie",
        ]
        for useHuffman in [false, true] {
            var encoder = HPACKEncoder(
                allocator: ByteBufferAllocator(), useHuffmanEncoding: useHuffman)
            var decoder = HeaderDecoder(listBytesMax: 1 << 20)
            for round in 0..<300 {
                var headers = HPACKHeaders()
                for _ in 0..<Int.random(in: 1...12, using: &generator) {
                    let length = Int.random(in: 0...200, using: &generator)
                    let value =
                        Bool.random(using: &generator)
                        ? "again \(Int.random(in: 0..<5, using: &generator))"
                        : String(
                            decoding: (0..<length).map { _ in
                                UInt8.random(in: 0x20...0x7E, using: &generator)
                            }, as: UTF8.self)
                    let indexing: [HPACKIndexing] = [.indexable, .nonIndexable, .neverIndexed]
                    headers.add(
                        name: names.randomElement(using: &generator)!, value: value,
                        indexing: indexing.randomElement(using: &generator)!)
                }
                var block = ByteBuffer()
                try encoder.encode(headers: headers, to: &block)
                let expected = headers.map { [$0.name, $0.value] }
                #expect(
                    try Self.decode(block, with: &decoder) == expected, "round \(round), \(seed)")
            }
        }
    }

    /// RFC 7541 §C.4.1: Huffman code, with a name of the fixed table.
    @Test func theExampleOfTheStandardIsRead() throws {
        var decoder = HeaderDecoder(listBytesMax: 1000)
        let block: [UInt8] = [
            0x82, 0x86, 0x84, 0x41, 0x8C, 0xF1, 0xE3, 0xC2, 0xE5, 0xF2, 0x3A, 0x6B, 0xA0, 0xAB,
            0x90, 0xF4, 0xFF,
        ]
        #expect(
            try Self.decode(ByteBuffer(bytes: block), with: &decoder) == [
                [":method", "GET"], [":scheme", "http"], [":path", "/"],
                [":authority", "www.example.com"],
            ])
        // Now it is the newest in the table.
        #expect(
            try Self.decode(ByteBuffer(bytes: [0xBE]), with: &decoder) == [
                [":authority", "www.example.com"]
            ])
    }

    @Test(
        arguments: [
            [0x80], [0xBE], [0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0x7F], [0x00], [0x00, 0x05, 0x61],
            [0x00, 0x81, 0x00, 0x00], [0x00, 0x81, 0xFF, 0x00], [0x3F, 0xE2, 0x1F], [0x82, 0x20],
        ] as [[UInt8]])
    func whatIsNoHeaderBlockIsRefused(block: [UInt8]) {
        var decoder = HeaderDecoder(listBytesMax: 1000)
        let error = #expect(throws: ConnectionFault.self) {
            try Self.decode(ByteBuffer(bytes: block), with: &decoder)
        }
        #expect(error?.code == .compressionError)
    }

    /// 1,400 bytes `0xE9` become 4,200 bytes of U+FFFD, more than the table or this list holds.
    @Test(arguments: [false, true])
    func sizesAreCountedInWireBytes(useHuffman: Bool) throws {
        // Four times the 22-bit code of 0xE9 (RFC 7541, appendix B).
        let four: [UInt8] = [0xFF, 0xFF, 0xAF, 0xFF, 0xFE, 0xBF, 0xFF, 0xFA, 0xFF, 0xFF, 0xEB]
        let string: [UInt8] =
            useHuffman
            ? [0xFF, 0x8B, 0x1D] + Array(repeating: four, count: 350).joined()
            : [0x7F, 0xF9, 0x09] + Array(repeating: 0xE9, count: 1400)
        let text = String(repeating: "\u{FFFD}", count: 1400)
        var decoder = HeaderDecoder(listBytesMax: 1433)
        func decode(_ block: [UInt8]) throws -> [[String]] {
            try Self.decode(ByteBuffer(bytes: block), with: &decoder)
        }
        #expect(try decode([0x40, 1, 0x61] + string) == [["a", text]])
        #expect(try decode([0xBE]) == [["a", text]])
        // As a name, and as a name that the next field refers to by index.
        #expect(try decode([0x40] + string + [1, 0x62]) == [[text, "b"]])
        #expect(try decode([0x7E, 1, 0x63]) == [[text, "c"]])
        #expect(try decode([0xBF]) == [[text, "b"]])
        // The third entry has evicted the first.
        #expect(throws: ConnectionFault.self) { try decode([0xC0]) }
    }

    /// A block of few bytes can name a large field of the table again and again.
    @Test func aListThatGrowsTooLargeIsRefused() throws {
        var decoder = HeaderDecoder(listBytesMax: 4000)
        let field: [UInt8] = [0x40, 1, 0x61, 100] + [UInt8](repeating: 0x62, count: 100)
        _ = try Self.decode(ByteBuffer(bytes: field), with: &decoder)
        let again = [UInt8](repeating: 0xBE, count: 29)
        #expect(try Self.decode(ByteBuffer(bytes: again), with: &decoder).count == 29)
        let error = #expect(throws: ConnectionFault.self) {
            try Self.decode(ByteBuffer(bytes: again + [0xBE, 0xBE]), with: &decoder)
        }
        #expect(error?.code == .enhanceYourCalm)
    }

    @Test(
        arguments: [
            ([("te", "trailers"), ("x", "y")], true), ([("te", "gzip")], false),
            ([("X", "y")], false), ([("connection", "close")], false),
            ([(":status", "200")], false),
            ([("x", "y"), (":authority", "late")], false), ([(":path", "/again")], false),
            ([("x", "a\nb")], false), ([("content-length", "-1")], false),
            ([("content-length", "1"), ("content-length", "2")], false), ([("", "x")], false),
        ] as [([(String, String)], Bool)])
    func malformedRequestsAreTold(extra: [(String, String)], isWellFormed: Bool) {
        var head = RequestHead()
        let fields = [
            (":method", "POST"), (":scheme", "http"), (":path", "/a/b"),
        ]
        for (name, value) in fields + extra { head.add(HeaderField(name, value)) }
        head.add(HeaderField("content-type", "application/grpc"))
        switch head.verdict() {
        case .success: #expect(isWellFormed)
        case .failure(.malformed): #expect(!isWellFormed)
        case .failure: Issue.record("neither taken nor malformed")
        }
    }
}

/// SplitMix64, so that a printed seed repeats a run.
struct SplitMix: RandomNumberGenerator {
    var state: UInt64
    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var z = state
        z = (z ^ (z >> 30)) &* 0xBF58_476D_1CE4_E5B9
        z = (z ^ (z >> 27)) &* 0x94D0_49BB_1331_11EB
        return z ^ (z >> 31)
    }
}
