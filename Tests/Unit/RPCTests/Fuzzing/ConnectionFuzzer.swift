import Logging
import NIOCore
import NIOEmbedded
import NIOHPACK
import ResourceLimits

#if !LIBFUZZER
    @testable import RPC
#endif

/// Feeds a `ServerConnection` a mix of valid and malformed frames, split at arbitrary offsets.
///
/// Properties: the server does not trap, its byte counters match its calls, it sends only complete
/// frames with decodable header blocks, it respects the connection's flow-control window, and it
/// holds nothing once the connection is closed.
final class ConnectionFuzzer {
    private static let paths = ["/f.F/Unary", "/f.F/Stream", "/f.F/Echo", "/f.F/None"]
    private static let headerNames = [
        "grpc-timeout", "content-length", "grpc-encoding", "te", "x-bin", ":path", "content-type",
    ]
    private static let methods = MethodTable([
        paths[0]: .unary { message, _, reply in reply.succeed(message) },
        paths[1]: .serverStreaming { message, _, writer in
            for _ in 0..<4 { writer.write(message) }
            writer.finish()
        },
        paths[2]: .bidirectional { _, writer in Echo(writer: writer) },
    ])
    private static let logger = Logger(label: "fuzz") { _ in SwiftLogNoOpLogHandler() }

    /// Small limits, so that short inputs reach them.
    private static let settings: RPCServerSettings = {
        var settings = RPCServerSettings()
        settings.requestBytesMax = 20_000
        settings.partialRequestBytesMax = 30_000
        settings.concurrentStreamsMax = 6
        settings.streamWindowBytes = 65_535
        settings.connectionWindowBytes = 65_535
        settings.headerListBytesMax = 20_000
        settings.streamOutboundBytesLow = 1_000
        settings.streamOutboundBytesHigh = 4_000
        settings.streamOutboundBytesMax = 30_000
        settings.connectionOutboundBytesHigh = 20_000
        settings.connectionOutboundBytesMax = 60_000
        settings.responseBytesGuaranteed = 10_000
        settings.emptyDataFramesMax = 8
        settings.malformedStreamsMax = 16
        settings.bufferedControlFramesMax = 8
        return settings
    }()

    /// Pauses reading while its responses are not being read.
    private final class Echo: RPCStreamHandler {
        let writer: RPCStreamWriter
        init(writer: RPCStreamWriter) { self.writer = writer }
        func received(message: ByteBuffer) {
            writer.write(message)
            if !writer.isWritable { writer.pauseReading() }
        }
        func receivedHalfClose() { writer.finish() }
        func cancelled() {}
        func becameWritable() { writer.resumeReading() }
    }

    private let channel = EmbeddedChannel()
    private let unreadAnswers = UnreadAnswers(ConnectionFuzzer.settings)
    private let memory = MemoryBudget(limitBytes: 80_000)
    private let connection: ServerConnection
    private var unsent = ByteBuffer()
    private var nextStream: UInt32 = 1
    private var output = ByteBuffer()
    private var responseBlock = ByteBuffer()
    private var responseDecoder = HPACKDecoder(allocator: ByteBufferAllocator())

    init() {
        var settings = Self.settings
        settings.memory = memory
        connection = ServerConnection(
            settings: settings, methods: Self.methods,
            outbox: ConnectionOutbox(
                queue: EventLoopQueue(eventLoop: channel.eventLoop), peer: nil),
            unreadAnswers: unreadAnswers, logger: Self.logger)
    }

    func run(_ input: inout FuzzInput) throws {
        try channel.pipeline.syncOperations.addHandler(connection)
        if input.byte() != 0xFF {
            unsent.writeBytes(ServerConnection.preface)
            frame(.settings, on: 0, [])
        }
        while !input.isEmpty, connection.phase != .closing { try step(&input) }
        try deliver(unsent.readableBytes)
        _ = try channel.finish(acceptAlreadyClosed: true)
        try FuzzFailure.check(
            connection.calls.isEmpty && unreadAnswers.bytes == 0, "state is left after the close")
        try FuzzFailure.check(
            memory.statistics.bytes.values.allSatisfy { $0 == 0 },
            "memory is still reserved after the close")
    }

    private func step(_ input: inout FuzzInput) throws {
        let operation = input.number(below: 32)
        let flags = input.byte()
        // One of the four newest streams.
        let stream = UInt32(max(1, Int(nextStream) - 2 - 2 * Int(flags >> 6)))
        switch operation {
        case 0..<7: request(&input, endsStream: flags & 7 == 1)
        case 7..<14 where nextStream > 1:
            let body = input.string(runBelow: 24_000)
            let message = [flags & 62 == 2 ? 1 : 0] + Self.bytes(body.count) + body
            frame(.data, flags & 1, on: stream, message)
        case 14 where nextStream > 1: frame(.data, flags & 9, on: stream, input.bytes(below: 16))
        case 15 where nextStream > 1: frame(.reset, on: stream, Self.bytes(8))
        case 16, 17:
            let target = flags & 1 == 0 || nextStream == 1 ? 0 : stream
            frame(.windowUpdate, on: target, Self.bytes(input.number(below: 65_536)))
        case 18: frame(.settings, on: 0, [0, 4] + Self.bytes(input.number(below: 65_536)))
        case 19:
            channel.isWritable.toggle()
            channel.pipeline.fireChannelWritabilityChanged()
        case 20 where flags < 32: connection.outbox.enqueue(.drain)
        case 21:
            let kind = FrameHeader.Kind(rawValue: input.byte() % 10) ?? .data
            frame(kind, input.byte(), on: flags & 1 == 0 ? 0 : stream, input.bytes(below: 48))
        case 22 where flags < 64: unsent.writeBytes(input.bytes(below: 64))
        case 23, 24: try deliver(min(unsent.readableBytes, input.number(below: 256)))
        default: try deliver(unsent.readableBytes)
        }
    }

    /// A gRPC request on a new stream, sometimes with an arbitrary field or a CONTINUATION frame.
    private func request(_ input: inout FuzzInput, endsStream: Bool) {
        func field(_ name: String, _ value: [UInt8]) -> [UInt8] {
            [0x40] + ModelEncoder.string(Array(name.utf8)) + ModelEncoder.string(value)
        }
        let choice = input.byte()
        let path =
            choice & 15 == 15
            ? input.string(runBelow: 4_000) : Array(Self.paths[Int(choice & 3)].utf8)
        var block: [UInt8] = [0x83, 0x86] + field(":path", path)
        block += field("content-type", Array("application/grpc".utf8))
        if choice & 48 == 16 {
            let name = Self.headerNames[input.number(below: Self.headerNames.count)]
            block += field(name, input.string(runBelow: 4_000))
        }
        let end: UInt8 = endsStream ? 1 : 0
        if choice & 64 == 0 {
            frame(.headers, end | 4, on: nextStream, block)
        } else {
            let cut = input.number(below: block.count)
            frame(.headers, end, on: nextStream, Array(block[..<cut]))
            frame(.continuation, 4, on: nextStream, Array(block[cut...]))
        }
        nextStream += 2
    }

    private static func bytes(_ value: Int) -> [UInt8] {
        withUnsafeBytes(of: UInt32(value).bigEndian) { Array($0) }
    }

    private func frame(
        _ kind: FrameHeader.Kind, _ flags: UInt8 = 0, on stream: UInt32, _ payload: [UInt8]
    ) {
        unsent.writeFrameHeader(kind, .init(rawValue: flags), on: stream, length: payload.count)
        unsent.writeBytes(payload)
    }

    private func deliver(_ count: Int) throws {
        guard connection.phase != .closing, let bytes = unsent.readSlice(length: count) else {
            return
        }
        try channel.writeInbound(bytes)
        channel.embeddedEventLoop.run()
        let calls = connection.calls.values
        try FuzzFailure.check(calls.count <= Self.settings.concurrentStreamsMax, "too many calls")
        try FuzzFailure.check(
            connection.pendingBytes == calls.reduce(0) { $0 + $1.pendingBytes },
            "pendingBytes is not the sum over the calls")
        try FuzzFailure.check(
            connection.requestBytes.total == calls.reduce(0) { $0 + $1.accounted.total },
            "requestBytes is not the sum over the calls")
        try FuzzFailure.check(connection.sendWindow >= 0, "the connection's window is exceeded")
        try checkOutput()
    }

    private func checkOutput() throws {
        while let bytes = try channel.readOutbound(as: ByteBuffer.self) {
            output.writeImmutableBuffer(bytes)
        }
        while let header = FrameHeader(output) {
            output.moveReaderIndex(forwardBy: FrameHeader.byteCount)
            guard let payload = output.readSlice(length: header.length),
                let kind = FrameHeader.Kind(rawValue: header.kind)
            else { throw FuzzFailure(description: "sent an incomplete or unknown frame") }
            guard kind == .headers || kind == .continuation else { continue }
            responseBlock.writeImmutableBuffer(payload)
            guard header.flags.contains(.endHeaders) else { continue }
            responseDecoder.maxHeaderListSize = 1 << 20
            _ = try responseDecoder.decodeHeaders(from: &responseBlock)
            responseBlock.clear()
        }
        try FuzzFailure.check(output.readableBytes == 0, "sent an incomplete frame header")
    }
}
