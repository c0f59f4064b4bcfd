import CZlib
import Gzip
import NIOCore
import NIOHPACK
import RPC
import ResourceLimits
import Testing

@Suite(.timeLimit(.minutes(2))) struct CompressionTests {
    private static let count = "/t.T/Count"
    private static let sizes = "/t.T/Sizes"

    /// Responds to each message with its size.
    private final class Sizes: RPCStreamHandler {
        let writer: RPCStreamWriter
        init(_ writer: RPCStreamWriter) { self.writer = writer }
        func received(message: ByteBuffer) { writer.write(buffer("\(message.readableBytes)")) }
        func receivedHalfClose() { writer.finish() }
        func cancelled() {}
    }

    private static func gzip(_ bytes: [UInt8]) -> [UInt8] {
        var input = bytes
        var output = [UInt8](repeating: 0, count: bytes.count + 100)
        let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        stream.initialize(to: z_stream())
        defer { stream.deallocate() }
        deflateInit2_(
            stream, 6, Z_DEFLATED, 31, 8, Z_DEFAULT_STRATEGY, ZLIB_VERSION,
            Int32(MemoryLayout<z_stream>.size))
        defer { deflateEnd(stream) }
        input.withUnsafeMutableBufferPointer { input in
            output.withUnsafeMutableBufferPointer { output in
                stream.pointee.next_in = input.baseAddress
                stream.pointee.avail_in = uInt(input.count)
                stream.pointee.next_out = output.baseAddress
                stream.pointee.avail_out = uInt(output.count)
                _ = deflate(stream, Z_FINISH)
            }
        }
        return Array(output[..<Int(stream.pointee.total_out)])
    }

    private static func zeroes(_ count: Int) -> [UInt8] {
        gzip([UInt8](repeating: 0, count: count))
    }

    private static func framed(_ bytes: [UInt8], flag: UInt8 = 1) -> [UInt8] {
        [flag] + withUnsafeBytes(of: UInt32(bytes.count).bigEndian) { Array($0) } + bytes
    }

    private func call(
        _ path: String, _ data: [UInt8], encoding: String = "gzip", budget: Int = .max
    ) async throws -> RawHTTP2Client.Answer {
        var settings = RPCServerSettings()
        settings.decompressors = ["gzip": { try Gzip.decompress($0, mayGrow: $1) }]
        settings.requestBytesMax = 1 << 20
        settings.memory = MemoryBudget(limitBytes: budget)
        var methods = TestMethods.all
        methods[Self.count] = .unary { message, _, reply in
            reply.succeed(buffer("\(message.readableBytes)"))
        }
        methods[Self.sizes] = .bidirectional { _, writer in Sizes(writer) }
        return try await TestServer.with(methods, settings: settings) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers(path, [("grpc-encoding", encoding)]))
            raw.send(1, data: data, endStream: true)
            let answer = await raw.answer(on: 1)
            await raw.close()
            return answer
        }
    }

    @Test func concatenatedMembersAreOneMessage() async throws {
        let members = Self.gzip(Array("hel".utf8)) + Self.gzip(Array("lo".utf8))
        let answer = try await call(TestMethods.echo, Self.framed(members))
        #expect(answer.bytes == RawHTTP2Client.framed("hello"))
        #expect(answer.blocks.first?.first(name: "grpc-accept-encoding") == "identity,gzip")
    }

    @Test func theMessageLimitAndTheBudgetApplyAfterDecompression() async throws {
        let largest = Self.framed(Self.zeroes(1 << 20))
        #expect(try await call(Self.count, largest).bytes == RawHTTP2Client.framed("1048576"))
        let tooLarge = try await call(Self.count, Self.framed(Self.zeroes((1 << 20) + 1)))
        #expect(tooLarge.status == "8")
        #expect(tooLarge.blocks.last?.first(name: "grpc-message")?.contains("larger than") == true)
        let refused = try await call(Self.count, largest, budget: 512 << 10)
        #expect(refused.status == "8")
        #expect(refused.blocks.last?.first(name: "grpc-message")?.contains("exhausted") == true)
    }

    @Test func aStreamKeepsTheOrderOfLargeSmallAndUncompressedMessages() async throws {
        let data = [
            Self.framed(Self.zeroes(900_000)), Self.framed(Self.zeroes(3)),
            Self.framed([1, 2], flag: 0), Self.framed(Self.zeroes(0)),
            Self.framed(Self.zeroes(70_000)),
        ]
        let answer = try await call(Self.sizes, data.flatMap { $0 })
        #expect(answer.bytes == ["900000", "3", "2", "0", "70000"].flatMap(RawHTTP2Client.framed))
        #expect(answer.status == "0")
    }

    @Test func invalidDataEndsTheCall() async throws {
        let valid = Self.zeroes(100)
        var wrongChecksum = valid
        wrongChecksum[valid.count - 6] ^= 1
        let messages = [[], [1, 2, 3], Array(valid.dropLast()), valid + [9, 9], wrongChecksum]
        for data in messages.map({ Self.framed($0) }) + [Self.framed(valid, flag: 2)] {
            #expect(try await call(Self.count, data).status == "13")
        }
    }

    @Test func anotherEncodingIsUnimplemented() async throws {
        let answer = try await call(Self.count, Self.framed([1]), encoding: "snappy")
        #expect(answer.status == "12")
        #expect(answer.blocks.last?.first(name: "grpc-accept-encoding") == "identity,gzip")
    }
}
