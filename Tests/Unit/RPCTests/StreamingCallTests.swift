import NIOCore
import NIOHTTP2
import RPC
import Synchronization
import Testing

/// Streams of answers, and what happens to a client that does not read them.
@Suite struct StreamingCallTests {
    private static let stream = "/t.T/Stream"

    @Test func messagesArriveInOrderAndTheStatusEndsThem() async throws {
        let method = RPCMethod.serverStreaming { message, _, writer in
            for i in 0..<50 { writer.write(buffer("\(String(buffer: message)) \(i)")) }
            writer.finish()
        }
        try await TestServer.with([Self.stream: method]) { test in
            try await test.withClient { client in
                var messages: [String] = []
                for try await message in client.serverStreaming(Self.stream, buffer("part")) {
                    messages.append(String(buffer: message))
                }
                #expect(messages == (0..<50).map { "part \($0)" })
            }
        }
    }

    @Test func aFailureComesAfterTheMessagesBeforeIt() async throws {
        let method = RPCMethod.serverStreaming { _, _, writer in
            writer.write(buffer("one"))
            writer.finish(RPCStatus(.dataLoss, "no more"))
        }
        try await TestServer.with([Self.stream: method]) { test in
            try await test.withClient { client in
                var messages: [ByteBuffer] = []
                var status: RPCStatus?
                do {
                    for try await message in client.serverStreaming(Self.stream, ByteBuffer()) {
                        messages.append(message)
                    }
                } catch let error as RPCClientError {
                    status = error.status
                }
                #expect(messages == [buffer("one")])
                #expect(status == RPCStatus(.dataLoss, "no more"))
            }
        }
    }

    /// A writer that keeps to `isWritable` is stopped by a client that does not read, and goes on
    /// when it does.
    @Test func aSlowReaderStopsTheWriterAndLosesNothing() async throws {
        let size = 100_000
        let count = 100
        let stopped = Signal<Int>()
        let method = RPCMethod.serverStreaming { _, _, writer in
            NIOSingletonsPool.run {
                for i in 0..<count {
                    if !writer.isWritable { stopped.send(i) }
                    guard writer.waitUntilWritable(timeout: .seconds(60)) == .writable else {
                        return
                    }
                    writer.write(ByteBuffer(repeating: UInt8(i), count: size))
                }
                stopped.send(count)
                writer.finish()
            }
        }
        try await TestServer.with([Self.stream: method]) { test in
            try await test.withClient { client in
                let messages = client.serverStreaming(Self.stream, ByteBuffer())
                // Both ends' limits of 1 MiB, the window renewed once, the sockets: below 5 MB.
                let written = await stopped.value
                #expect(written * size < 5_000_000)
                var next = 0
                for try await message in messages {
                    #expect(message == ByteBuffer(repeating: UInt8(next), count: size))
                    next += 1
                }
                #expect(next == count)
            }
        }
    }

    /// The window of a stream that nobody reads is not renewed, whatever else goes on.
    @Test func aReaderThatDoesNotReadHoldsTheServerBack() async throws {
        let writing = Signal<RPCStreamWriter>()
        var methods = TestMethods.all
        methods[Self.stream] = .serverStreaming { _, _, writer in
            for _ in 0..<80 { writer.write(ByteBuffer(repeating: 1, count: 100_000)) }
            writing.send(writer)
        }
        try await TestServer.with(methods) { test in
            try await test.withClient { client in
                let messages = client.serverStreaming(Self.stream, ByteBuffer())
                let writer = await writing.value
                // Each round trip would carry a renewal; sixteen are enough for 8 MB.
                for i in 0..<50 {
                    _ = try await client.unary(TestMethods.echo, buffer("\(i)"))
                }
                #expect(!writer.isWritable)
                writer.finish()
                var count = 0
                for try await message in messages { count += message.readableBytes }
                #expect(count == 8_000_000)
            }
        }
    }

    @Test func aWriterThatGoesOnRegardlessIsEnded() async throws {
        var settings = RPCServerSettings()
        settings.streamOutboundBytesHigh = 100_000
        settings.streamOutboundBytesLow = 50_000
        settings.streamOutboundBytesMax = 1_000_000
        let accepted = Signal<Int>()
        let method = RPCMethod.serverStreaming { _, _, writer in
            NIOSingletonsPool.run {
                var bytes = 0
                while writer.write(ByteBuffer(repeating: 1, count: 9_995)) { bytes += 10_000 }
                accepted.send(bytes)
            }
        }
        var methods = TestMethods.all
        methods[Self.stream] = method
        try await TestServer.with(methods, settings: settings) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers(Self.stream))
            raw.send(1, data: RawHTTP2Client.framed(""), endStream: true)
            // What the client's window took has left; what is held is bounded: by what makes the stream
            // not writable, and what may come after that.
            let bytes = await accepted.value
            #expect(bytes >= 1_000_000)
            #expect(bytes <= 110_000 + 1_000_000 + 65_535)
            #expect(await raw.answer(on: 1).reset == .enhanceYourCalm)
            // The stream's end has freed the connection's buffers: small calls go on.
            raw.send(
                HTTP2Frame(
                    streamID: .rootStream, payload: .windowUpdate(windowSizeIncrement: 1000)))
            raw.send(3, headers: RawHTTP2Client.headers(TestMethods.echo))
            raw.send(3, data: RawHTTP2Client.framed("still"), endStream: true)
            let answer = await raw.answer(on: 3)
            #expect(answer.bytes == RawHTTP2Client.framed("still"))
            #expect(answer.status == "0")
            await raw.close()
        }
    }

    /// A watcher is told of a revision at once, however much it has deleted, and of others beside it.
    @Test func aMessageOfAnySizeIsTakenWhileTheStreamIsWritable() async throws {
        var settings = RPCServerSettings()
        settings.streamOutboundBytesHigh = 100_000
        settings.streamOutboundBytesLow = 50_000
        settings.streamOutboundBytesMax = 1_000_000
        let accepted = Signal<[Bool]>()
        let method = RPCMethod.serverStreaming { _, _, writer in
            // More than the client's window, so that some of it waits, then far more, then little.
            accepted.send(
                [70_000, 3_000_000, 100].map { writer.write(ByteBuffer(repeating: 1, count: $0)) })
        }
        try await TestServer.with([Self.stream: method], settings: settings) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers(Self.stream))
            raw.send(1, data: RawHTTP2Client.framed(""), endStream: true)
            #expect(await accepted.value == [true, true, true])
            await raw.close()
        }
    }

    /// What has left does not count, though the stream is never writable in between.
    @Test func aWriterThatGoesOnRegardlessIsNotEndedWhileItsClientReads() async throws {
        var settings = RPCServerSettings()
        settings.streamOutboundBytesHigh = 100_000
        settings.streamOutboundBytesLow = 50_000
        settings.streamOutboundBytesMax = 1_000_000
        let writing = Signal<RPCStreamWriter>()
        var methods = TestMethods.all
        methods[Self.stream] = .serverStreaming { _, _, writer in
            writer.write(ByteBuffer(repeating: 1, count: 200_000))
            writing.send(writer)
        }
        try await TestServer.with(methods, settings: settings) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers(Self.stream))
            raw.send(1, data: RawHTTP2Client.framed(""), endStream: true)
            let writer = await writing.value
            for i in 0..<20 {
                let isTaken = writer.write(ByteBuffer(repeating: 1, count: 99_995))
                #expect(isTaken && !writer.isWritable)
                for stream in [HTTP2StreamID.rootStream, 1] {
                    raw.send(
                        HTTP2Frame(
                            streamID: stream,
                            payload: .windowUpdate(windowSizeIncrement: 100_000)))
                }
                // Its answer shows that the window has come.
                raw.send(3 + 2 * i, headers: RawHTTP2Client.headers(TestMethods.fail))
                raw.send(3 + 2 * i, data: RawHTTP2Client.framed("x"), endStream: true)
                #expect(await raw.answer(on: 3 + 2 * i).status == "9")
            }
            await raw.close()
        }
    }

    @Test func callsOfAClientThatReadsNothingAreRefused() async throws {
        var settings = RPCServerSettings()
        settings.outboundPauseMax = .zero
        settings.connectionOutboundBytesHigh = 1 << 20
        settings.connectionOutboundBytesMax = 4 << 20
        let handled = Mutex(0)
        let method = RPCMethod.unary { _, _, reply in
            handled.withLock { $0 += 1 }
            reply.succeed(ByteBuffer(repeating: 1, count: 256 << 10))
        }
        try await TestServer.with(["/t.T/M": method], settings: settings) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            for i in 0..<50 {
                raw.send(1 + 2 * i, headers: RawHTTP2Client.headers("/t.T/M"))
                raw.send(1 + 2 * i, data: RawHTTP2Client.framed(""), endStream: true)
            }
            let refused = await raw.first { frame -> Bool? in
                if case .rstStream(let code) = frame.payload { return code == .refusedStream }
                return nil
            }
            #expect(refused == true)
            await raw.close()
        }
        // 1 MiB holds four answers, the window took a part of one more.
        #expect(handled.withLock { $0 } <= 6)
    }

    @Test func anAnswerWithoutRoomEndsItsCallAlone() async throws {
        var settings = RPCServerSettings()
        settings.connectionOutboundBytesHigh = 1 << 20
        settings.connectionOutboundBytesMax = 1 << 20
        // However slow the machine is, the client counts as one that reads.
        settings.outboundPauseMax = .seconds(3600)
        let replies = Mutex<[RPCReply]>([])
        let all = Signal<Void>()
        let method = RPCMethod.unary { _, _, reply in
            let count = replies.withLock { replies in
                replies.append(reply)
                return replies.count
            }
            if count == 20 { all.send(()) }
        }
        var methods = TestMethods.all
        methods["/t.T/M"] = method
        try await TestServer.with(methods, settings: settings) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            for i in 0..<20 {
                raw.send(1 + 2 * i, headers: RawHTTP2Client.headers("/t.T/M"))
                raw.send(1 + 2 * i, data: RawHTTP2Client.framed(""), endStream: true)
            }
            await all.value
            for reply in replies.withLock({ $0 }) {
                reply.succeed(ByteBuffer(repeating: 1, count: 256 << 10))
            }
            // Small ones are taken up to twice the limit.
            #expect(await raw.answer(on: 39).status == "14")
            let unread = test.server.unreadBytes
            #expect(unread > 2 << 20 && unread <= (2 << 20) + (256 << 10) + 5)
            // The others are still on their way, and a new call is served: one whose answer needs no window.
            raw.send(41, headers: RawHTTP2Client.headers(TestMethods.fail))
            raw.send(41, data: RawHTTP2Client.framed("x"), endStream: true)
            #expect(await raw.answer(on: 41).status == "9")
            await raw.close()
        }
    }

    /// How a connection ends whose client has asked for 2 MiB and reads nothing.
    ///
    /// - Parameter modestBytes: of the response that another such client has asked for. It keeps its connection.
    private static func end(with settings: RPCServerSettings, modestBytes: Int) async throws
        -> HTTP2ErrorCode?
    {
        var settings = settings
        // How often the server looks; that its client lives is not in question.
        settings.keepaliveInterval = .milliseconds(20)
        settings.keepaliveTimeout = .seconds(3600)
        var methods = TestMethods.all
        for bytes in [modestBytes, 2 << 20] {
            methods["/t.T/M\(bytes)"] = .unary { _, _, reply in
                reply.succeed(ByteBuffer(repeating: 1, count: bytes))
            }
        }
        return try await TestServer.with(methods, settings: settings) { test in
            let modest = try await RawHTTP2Client.connect(to: test)
            modest.send(1, headers: RawHTTP2Client.headers("/t.T/M\(modestBytes)"))
            modest.send(1, data: RawHTTP2Client.framed(""), endStream: true)
            let greedy = try await RawHTTP2Client.connect(to: test)
            greedy.send(1, headers: RawHTTP2Client.headers("/t.T/M\(2 << 20)"))
            greedy.send(1, data: RawHTTP2Client.framed(""), endStream: true)
            let code = await greedy.first { frame -> HTTP2ErrorCode? in
                if case .goAway(_, let code, _) = frame.payload { return code }
                return nil
            }
            try await greedy.channel.closeFuture.get()
            // One for which little waits is left alone.
            modest.send(3, headers: RawHTTP2Client.headers(TestMethods.fail))
            modest.send(3, data: RawHTTP2Client.framed("x"), endStream: true)
            #expect(await modest.answer(on: 3).status == "9")
            await modest.close()
            return code
        }
    }

    @Test func aClientThatHasStoppedReadingLosesItsConnection() async throws {
        var settings = RPCServerSettings()
        settings.outboundStallTimeout = .milliseconds(50)
        let code = try await Self.end(with: settings, modestBytes: 100)
        #expect(code == .enhanceYourCalm)
    }

    @Test(.timeLimit(.minutes(2)), arguments: [false, true])
    func anUnreadCallEndsAndAnIdleOneBesideItGoesOn(streams: Bool) async throws {
        var settings = RPCServerSettings()
        (settings.keepaliveInterval, settings.keepaliveTimeout) = (
            .milliseconds(20), .seconds(3600)
        )
        settings.outboundStallTimeout = .milliseconds(50)
        let (idle, large) = (Signal<RPCStreamWriter>(), ByteBuffer(repeating: 1, count: 100_000))
        let methods: [String: RPCMethod] = [
            "/t.T/Idle": .serverStreaming { _, _, writer in idle.send(writer) },
            "/t.T/Large": streams
                ? .serverStreaming { _, _, writer in writer.write(large) }
                : .unary { _, _, reply in reply.succeed(large) },
        ]
        try await TestServer.with(methods, settings: settings) { test in
            let raw = try await RawHTTP2Client.connect(to: test, windowBytes: 1_000)
            for (streamID, path) in [(1, "/t.T/Idle"), (3, "/t.T/Large")] {
                raw.send(streamID, headers: RawHTTP2Client.headers(path))
                raw.send(streamID, data: RawHTTP2Client.framed(""), endStream: true)
            }
            let unread = await raw.answer(on: 3)
            #expect(unread.status == "14" && unread.bytes.count == 1_000)
            #expect(test.server.unreadBytes == 0)
            let writer: RPCStreamWriter = await idle.value
            writer.write(buffer("news"))
            writer.finish()
            let kept = await raw.answer(on: 1)
            #expect(kept.status == "0" && kept.bytes == RawHTTP2Client.framed("news"))
            await raw.close()
        }
    }

    /// Long before that, where the server as a whole holds too much.
    @Test func whoHasStoppedReadingMakesRoom() async throws {
        var settings = RPCServerSettings()
        settings.outboundBytesMax = 1 << 20
        settings.outboundPauseMax = .milliseconds(50)
        let code = try await Self.end(with: settings, modestBytes: 100 << 10)
        #expect(code == .enhanceYourCalm)
    }

    @Test func droppingTheStreamCancelsTheCall() async throws {
        let ended = Signal<RPCStreamWriter.Readiness>()
        let method = RPCMethod.serverStreaming { _, _, writer in
            writer.write(buffer("first"))
            NIOSingletonsPool.run {
                // Never not writable, so it returns for the call's end only.
                while writer.waitUntilWritable(timeout: .seconds(60)) == .writable {
                    writer.write(ByteBuffer(repeating: 0, count: 1 << 20))
                }
                ended.send(writer.isClosed ? .closed : .timedOut)
            }
        }
        try await TestServer.with([Self.stream: method]) { test in
            try await test.withClient { client in
                do {
                    var messages = client.serverStreaming(Self.stream, ByteBuffer())
                        .makeAsyncIterator()
                    let secondAnswer = try await messages.next()
                    #expect(secondAnswer == buffer("first"))
                }
                #expect(await ended.value == .closed)
            }
        }
    }

    // MARK: Both sides stream

    private final class EchoHandler: RPCStreamHandler {
        let writer: RPCStreamWriter
        let log: Mutex<[String]>
        init(_ writer: RPCStreamWriter) {
            self.writer = writer
            log = Mutex([])
        }
        func received(message: ByteBuffer) { writer.write(message) }
        func receivedHalfClose() { writer.finish(RPCStatus(.ok)) }
        func cancelled() {}
    }

    @Test func aBidirectionalCallAnswersAsItGoes() async throws {
        let method = RPCMethod.bidirectional { _, writer in EchoHandler(writer) }
        try await TestServer.with(["/t.T/Both": method]) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers("/t.T/Both"))
            let wire = RawHTTP2Client.framed("one") + RawHTTP2Client.framed("two")
            // One frame holds a message and a half.
            raw.send(1, data: Array(wire[..<11]))
            let first = await raw.first { frame -> [UInt8]? in
                guard case .data(let data) = frame.payload, case .byteBuffer(let bytes) = data.data
                else { return nil }
                return Array(bytes.readableBytesView)
            }
            #expect(first == RawHTTP2Client.framed("one"))
            raw.send(1, data: Array(wire[11...]))
            raw.send(1, data: [], endStream: true)
            let answer = await raw.answer(on: 1)
            #expect(answer.bytes == RawHTTP2Client.framed("two"))
            #expect(answer.status == "0")
            await raw.close()
        }
    }

    private final class LeavingHandler: RPCStreamHandler {
        let left: Signal<Void>
        init(left: Signal<Void>) { self.left = left }
        func received(message: ByteBuffer) {}
        func receivedHalfClose() {}
        func cancelled() { left.send(()) }
    }

    /// A handler may be remembered by others until it is told.
    @Test func aHandlerIsToldOfAnEndThatItHasNotMade() async throws {
        let left = [Signal<Void>(), Signal<Void>()]
        let next = Mutex(0)
        let method = RPCMethod.bidirectional { _, _ in
            LeavingHandler(
                left: left[
                    next.withLock { next in
                        defer { next += 1 }
                        return next
                    }])
        }
        try await TestServer.with(["/t.T/Both": method]) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers("/t.T/Both"))
            raw.send(1, data: Array(RawHTTP2Client.framed("one").dropLast()), endStream: true)
            #expect(await raw.answer(on: 1).status == "13")
            await left[0].value
            raw.send(3, headers: RawHTTP2Client.headers("/t.T/Both"))
            // Compressed, and nothing was said of how.
            raw.send(3, data: [1, 0, 0, 0, 1, 0])
            #expect(await raw.answer(on: 3).status == "13")
            await left[1].value
            await raw.close()
        }
    }

    private final class PausingHandler: RPCStreamHandler {
        let writer: RPCStreamWriter
        let messages = Mutex<[String]>([])
        let paused: Signal<Void>
        let ended: Signal<[String]>
        init(_ writer: RPCStreamWriter, paused: Signal<Void>, ended: Signal<[String]>) {
            self.writer = writer
            self.paused = paused
            self.ended = ended
        }
        func received(message: ByteBuffer) {
            let count = messages.withLock { messages in
                messages.append(String(buffer: message))
                return messages.count
            }
            if count == 1 {
                writer.pauseReading()
                writer.write(buffer("paused"))
                paused.send(())
            }
        }
        func receivedHalfClose() {
            ended.send(messages.withLock { $0 })
            writer.finish()
        }
        func cancelled() {}
    }

    @Test func aPausedHandlerIsToldNothingUntilItResumes() async throws {
        let paused = Signal<Void>()
        let ended = Signal<[String]>()
        let handler = Signal<PausingHandler>()
        let method = RPCMethod.bidirectional { _, writer in
            let made = PausingHandler(writer, paused: paused, ended: ended)
            handler.send(made)
            return made
        }
        var methods = TestMethods.all
        methods["/t.T/Both"] = method
        try await TestServer.with(methods) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers("/t.T/Both"))
            raw.send(1, data: RawHTTP2Client.framed("a"))
            await paused.value
            raw.send(1, data: RawHTTP2Client.framed("b") + RawHTTP2Client.framed("c"))
            raw.send(1, data: [], endStream: true)
            // An answer on the same connection shows that the server has seen all of it.
            raw.send(3, headers: RawHTTP2Client.headers(TestMethods.echo))
            raw.send(3, data: RawHTTP2Client.framed("x"), endStream: true)
            #expect(await raw.answer(on: 3).status == "0")
            let made = await handler.value
            #expect(made.messages.withLock { $0 } == ["a"])
            made.writer.resumeReading()
            #expect(await ended.value == ["a", "b", "c"])
            await raw.close()
        }
    }

    private final class OneByOneHandler: RPCStreamHandler {
        let writer: RPCStreamWriter
        let messages = Mutex<[String]>([])
        let first: Signal<Void>
        init(_ writer: RPCStreamWriter, first: Signal<Void>) {
            self.writer = writer
            self.first = first
        }
        func received(message: ByteBuffer) {
            messages.withLock { $0.append(String(buffer: message)) }
            writer.pauseReading()
            first.send(())
        }
        func receivedHalfClose() {}
        func cancelled() {}
    }

    /// Thousands of small messages fit into what a window holds back: a handler that takes few at a
    /// time is not to be given all of them as it resumes.
    @Test func aHandlerThatPausesAgainIsToldOfOneMessage() async throws {
        let first = Signal<Void>()
        let handler = Signal<OneByOneHandler>()
        var methods = TestMethods.all
        methods["/t.T/OneByOne"] = .bidirectional { _, writer in
            let made = OneByOneHandler(writer, first: first)
            handler.send(made)
            return made
        }
        try await TestServer.with(methods) { test in
            let raw = try await RawHTTP2Client.connect(to: test)
            raw.send(1, headers: RawHTTP2Client.headers("/t.T/OneByOne"))
            raw.send(1, data: ["a", "b", "c", "d"].flatMap { RawHTTP2Client.framed($0) })
            await first.value
            let made = await handler.value
            for (number, expected) in [["a"], ["a", "b"], ["a", "b", "c"]].enumerated() {
                let stream = 3 + 2 * number
                // An answer on the same connection shows that the server has come so far.
                raw.send(stream, headers: RawHTTP2Client.headers(TestMethods.echo))
                raw.send(stream, data: RawHTTP2Client.framed("x"), endStream: true)
                #expect(await raw.answer(on: stream).status == "0")
                #expect(made.messages.withLock { $0 } == expected)
                made.writer.resumeReading()
            }
            await raw.close()
        }
    }
}
