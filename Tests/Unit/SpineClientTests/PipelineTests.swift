import Logging
import NIOCore
import NIOPosix
import RPC
import RecordModel
import SpineClient
import SwiftProtobuf
import Synchronization
import Testing
import Tracing
import WireProtocol

/// Many tasks' gets and writes on one stream: each gets its own answer, or its own failure.
@Suite struct PipelineTests {
    private func key(_ number: Int) -> [UInt8] { Array("\(number)".utf8) }

    /// Each task reads a record of its own; the answers come back in the wrong order.
    @Test func whatIsAskedTogetherGoesTogether() async throws {
        let gathered = Mutex<[Spine_V1_PipelineOperation]>([])
        let messages = Mutex(0)
        try await PipelineServer.with([
            { operations, stream in
                messages.withLock { $0 += 1 }
                let all = gathered.withLock { gathered in
                    gathered += operations
                    return gathered.count == 400 ? gathered : []
                }
                stream.answer(all.reversed().map(PipelineServer.echo))
            }
        ]) { client, _ in
            let found = try await withThrowingTaskGroup(of: Bool.self) { group in
                for number in 0..<400 {
                    group.addTask {
                        let record = try await client.record(key(number))
                        return record?.key == key(number)
                    }
                }
                return try await group.reduce(into: 0) { $0 += $1 ? 1 : 0 }
            }
            #expect(found == 400)
            let count = messages.withLock(\.self)
            #expect(count < 400, "each operation was a message of its own")
        }
    }

    /// A pipeline's operations have no headers, so the server's spans would be missing from the trace.
    @Test(arguments: [("01", 0), ("00", 1)])
    func onlyASampledRequestLeavesThePipeline(flags: String, streams: Int) async throws {
        try await PipelineServer.with([
            { _, stream in stream.writer.finish(PipelineServer.refusal) }
        ]) { client, servers in
            await withTracer(W3CTracer(flags: flags)) {
                _ = await #expect(throws: SpineError.self) { try await client.put([1], [1]) }
            }
            #expect(servers[0].streamCount == streams)
            #expect(streams == 1 || servers[0].putCount == 1)
        }
    }

    /// A put of a key's value is a write of its record, and goes with those of sessions.
    @Test func soDoPlainPutsAndGets() async throws {
        let taken = Mutex<[Spine_V1_PipelineOperation]>([])
        try await PipelineServer.with([
            { operations, stream in
                taken.withLock { $0 += operations }
                stream.answer(operations.map(PipelineServer.echo))
            }
        ]) { client, servers in
            let revision = try await client.put(key(1), [2]).revision
            #expect(revision == 5)
            let found = try await client.get(.key(key(1)))
            #expect(found.keyValues.map(\.key) == [key(1)] && found.count == 1)
            let sent = taken.withLock(\.self)
            let write = sent.first?.write.writes.first
            #expect(write?.key.first == UInt8(ascii: "1") && write?.put.value.first == 2)
            let checksum = RecordChecksum.of(
                key: key(1), value: [UInt8(2)], contentType: "".utf8, terms: [])
            #expect(write?.put.checksum == checksum)
            #expect(sent.count == 2 && sent.first?.write.hasToken == false)
            #expect(servers[0].streamCount == 1 && servers[0].putCount == 0)
        }
    }

    /// What the first server says of the record was changed on its way.
    @Test func aDamagedRecordIsAskedForElsewhere() async throws {
        let scripts = [UInt8(3), 2].map { told -> PipelineServer.Script in
            return { operations, stream in
                stream.answer(
                    operations.map { operation in
                        var result = PipelineServer.echo(operation)
                        result.get.record.value.append(told)
                        result.get.record.checksum = RecordChecksum.of(
                            key: operation.get.key, value: [UInt8(2)], contentType: "".utf8,
                            terms: [])
                        return result
                    })
            }
        }
        try await PipelineServer.with(scripts) { client, servers in
            let found = try await client.get(.key(key(1)))
            #expect(found.keyValues.map(\.value) == [[2]])
            #expect(servers.map(\.streamCount) == [1, 1])
        }
        try await PipelineServer.with([scripts[0]]) { client, _ in
            let error = await #expect(throws: SpineError.self) {
                try await client.get(.key(key(1)))
            }
            #expect(error?.code == .damaged)
        }
    }

    /// One bit makes a get of a put on its way: that the get was answered says nothing of the put.
    @Test func aGetsAnswerIsNotAPuts() async throws {
        try await PipelineServer.with([
            { operations, stream in
                stream.answer(
                    operations.map { operation in
                        var result = Spine_V1_PipelineResult()
                        result.number = operation.number
                        result.get.revision = 5
                        return result
                    })
            }
        ]) { client, _ in
            let error = await #expect(throws: SpineError.self) {
                try await client.put(key(1), [2])
            }
            #expect(error?.code == .outcomeUnknown)
        }
    }

    /// What the stream does not have, and what it refuses, is asked of etcd's call, whose words clients know.
    @Test func etcdsCallHasTheLastWord() async throws {
        try await PipelineServer.with([
            { operations, stream in
                stream.answer(
                    operations.map { PipelineServer.error($0, 3, "spine: write 0: no key") })
            }
        ]) { client, servers in
            for wantsPrevious in [true, false] {
                let error = await #expect(throws: SpineError.self) {
                    try await client.put([], [1], returningPrevious: wantsPrevious)
                }
                #expect(error?.message == PipelineServer.refusal.message)
            }
            #expect(servers[0].putCount == 2)
        }
    }

    /// The first server has answered a get before: how its stream ends says nothing certain of the put, unless it
    /// says so itself.
    @Test(arguments: [
        (RPCStatus(.unavailable, "etcdserver: server stopped"), false),
        (RPCStatus(.unimplemented), false),
        (RPCStatus(.permissionDenied), false),
        (RPCStatus(.unavailable, "spine: not applied: this member stops"), true),
    ])
    func aPutOnAStreamThatEndsIsSentAgainOnlyIfItWasNotTaken(
        status: RPCStatus, isCertain: Bool
    ) async throws {
        try await PipelineServer.with([
            { operations, stream in
                guard case .write = operations.first?.operation else {
                    return stream.answer(operations.map(PipelineServer.echo))
                }
                stream.writer.finish(status)
            },
            { operations, stream in stream.answer(operations.map(PipelineServer.echo)) },
        ]) { client, servers in
            _ = try await client.get(.key(key(1)))
            if isCertain {
                let revision = try await client.put(key(1), [2]).revision
                #expect(revision == 5)
            } else {
                let error = await #expect(throws: SpineError.self) {
                    try await client.put(key(1), [2])
                }
                #expect(error?.code == .outcomeUnknown)
            }
            #expect(servers.map(\.putCount) == [0, 0])
            #expect(servers[1].streamCount == (isCertain ? 1 : 0))
        }
    }

    @Test func anErrorIsOfItsOperationAlone() async throws {
        try await PipelineServer.with([
            { operations, stream in
                stream.answer(
                    operations.map { operation in
                        guard operation.get.key.first == UInt8(ascii: "7") else {
                            return PipelineServer.echo(operation)
                        }
                        return PipelineServer.error(operation, 11, "compacted")
                    })
            }
        ]) { client, servers in
            async let good = client.record(key(1))
            async let bad = client.record(key(7))
            #expect(try await good?.key == key(1))
            do {
                _ = try await bad
                Issue.record("an error was no error")
            } catch let error as SpineError {
                #expect(error.code == .refused && error.grpcStatus == 11)
                #expect(error.endpoint == servers[0].endpoint)
            }
            let found = try await client.record(key(2))
            #expect(found?.key == key(2))
            #expect(servers[0].streamCount == 1, "the error ended the stream")
        }
    }

    /// The write carries its token to the next server, which may be asked whatever became of the first.
    @Test(arguments: [
        RPCStatus(.unavailable, "etcdserver: server stopped"),
        // Said of the stream, not of the write.
        RPCStatus(.resourceExhausted, "over 1 bytes of unfinished requests"),
    ])
    func aBrokenStreamIsOneAttempt(status: RPCStatus) async throws {
        let tokens = Mutex<[Spine_V1_Token]>([])
        try await PipelineServer.with([
            { operations, stream in
                tokens.withLock { $0 += operations.map(\.write.token) }
                stream.writer.finish(status)
            },
            { operations, stream in
                tokens.withLock { $0 += operations.map(\.write.token) }
                stream.answer(operations.map(PipelineServer.echo))
            },
        ]) { client, _ in
            let session = try await client.openSession()
            guard case .written(let revision, _) = try await session.put([1], [2]) else {
                Issue.record("a conflict")
                return
            }
            #expect(revision == 5)
            let sent = tokens.withLock(\.self)
            #expect(sent.count == 2 && Set(sent).count == 1, "\(sent)")
        }
    }

    /// A proxy may end a stream with what would refuse a single call. The write on it may have been made.
    @Test func theEndOfAStreamThatHasAnsweredRefusesNothing() async throws {
        try await PipelineServer.with([
            { operations, stream in
                guard case .write = operations.first?.operation else {
                    return stream.answer(operations.map(PipelineServer.echo))
                }
                stream.writer.finish(RPCStatus(.permissionDenied, "the token has expired"))
            },
            { operations, stream in stream.answer(operations.map(PipelineServer.echo)) },
        ]) { client, _ in
            let found = try await client.record(key(1))
            #expect(found?.key == key(1))
            let session = try await client.openSession()
            let outcome = try await session.put([1], [2])
            guard case .written(let revision, _) = outcome else {
                Issue.record("a conflict")
                return
            }
            #expect(revision == 5)
        }
    }

    @Test func aCancelledTaskLeavesTheOthers() async throws {
        let waiting = Mutex<[Spine_V1_PipelineOperation]>([])
        let came = AsyncStream<Void>.makeStream()
        try await PipelineServer.with([
            { operations, stream in
                let (held, others) = operations.partitioned { $0.get.key.first == 0 }
                waiting.withLock { $0 += held }
                if !held.isEmpty { came.continuation.yield() }
                // Late, and for nobody.
                let late = others.isEmpty ? [] : waiting.withLock(\.self)
                stream.answer((late + others).map(PipelineServer.echo))
            }
        ]) { client, servers in
            let held = Task { try await client.record([0]) }
            for await _ in came.stream { break }
            held.cancel()
            await #expect(throws: SpineError.self) { try await held.value }
            let found = try await client.record(key(1))
            #expect(found?.key == key(1))
            #expect(servers[0].streamCount == 1)
        }
    }

    /// What nobody waits for any more still has its place on the stream.
    @Test func aServerThatAnswersNothingIsSentNoMoreThanItTakes() async throws {
        let taken = Mutex<[Spine_V1_PipelineOperation]>([])
        let answering = Mutex<PipelineServer.Stream?>(nil)
        let mayAnswer = Mutex(false)
        try await PipelineServer.with([
            { operations, stream in
                answering.withLock { $0 = stream }
                if mayAnswer.withLock(\.self) {
                    stream.answer(operations.map(PipelineServer.echo))
                } else {
                    taken.withLock { $0 += operations }
                }
            }
        ]) { client, _ in
            func ask(_ numbers: Range<Int>) -> [Task<Bool, any Error>] {
                numbers.map { number in
                    Task { try await client.record(key(number))?.key == key(number) }
                }
            }
            let leaving = ask(0..<1_500)
            while taken.withLock(\.count) < 1_000 { try await Task.sleep(for: .milliseconds(5)) }
            for task in leaving { task.cancel() }
            for task in leaving { _ = await task.result }
            let staying = ask(2_000..<2_100)
            try await Task.sleep(for: .milliseconds(100))
            let held = taken.withLock(\.self)
            #expect(held.count == 1_000)
            mayAnswer.withLock { $0 = true }
            let stream = answering.withLock(\.self)
            stream?.answer(held.map(PipelineServer.echo))
            for task in staying { #expect(try await task.value) }
        }
    }

    /// Of a read another server is asked; the answer of the first is not waited for any longer.
    @Test func aServerThatDoesNotAnswerIsLeft() async throws {
        try await PipelineServer.with(
            [{ _, _ in }, { $1.answer($0.map(PipelineServer.echo)) }], timeout: .seconds(30)
        ) { client, _ in
            let found = try await client.record(key(1))
            #expect(found?.key == key(1))
        }
    }
}

extension Array {
    fileprivate func partitioned(
        _ isFirst: (Element) -> Bool
    ) -> (first: [Element], second: [Element]) {
        (filter(isFirst), filter { !isFirst($0) })
    }
}

/// A server of `Pipeline` that answers as it is told, and of sessions.
private final class PipelineServer: Sendable {
    typealias Script = @Sendable ([Spine_V1_PipelineOperation], Stream) -> Void

    final class Stream: RPCStreamHandler {
        let script: Script
        let writer: RPCStreamWriter

        init(script: @escaping Script, writer: RPCStreamWriter) {
            self.script = script
            self.writer = writer
        }

        func received(message: ByteBuffer) {
            guard
                let request = try? Spine_V1_PipelineRequest(
                    serializedBytes: Array(message.readableBytesView))
            else { return writer.finish(RPCStatus(.internalError, "no request")) }
            script(request.operations, self)
        }

        func receivedHalfClose() {}
        func cancelled() {}

        func answer(_ results: [Spine_V1_PipelineResult]) {
            var response = Spine_V1_PipelineResponse()
            response.results = results
            guard !results.isEmpty, let bytes: [UInt8] = try? response.serializedBytes() else {
                return
            }
            writer.write(ByteBuffer(bytes: bytes))
        }
    }

    final class Counter: Sendable {
        private let number = Mutex(0)
        var count: Int { number.withLock(\.self) }
        func add() { number.withLock { $0 += 1 } }
    }

    /// What `etcdserverpb.KV/Put` answers.
    static let refusal = RPCStatus(.invalidArgument, "etcdserver: key is not provided")

    private let server: RPCServer
    private let streams = Counter()
    private let puts = Counter()
    private let port = Mutex(0)

    var streamCount: Int { streams.count }
    /// Calls of `etcdserverpb.KV/Put`.
    var putCount: Int { puts.count }
    var endpoint: String { "127.0.0.1:\(port.withLock(\.self))" }

    init(_ script: @escaping Script) {
        server = RPCServer(
            methods: [
                MethodPath.Records.pipeline: .bidirectional { [streams] _, writer in
                    streams.add()
                    return Stream(script: script, writer: writer)
                },
                MethodPath.KV.put: .unary { [puts] _, _, reply in
                    puts.add()
                    reply.fail(PipelineServer.refusal)
                },
                MethodPath.Records.openSession: .unary { _, _, reply in
                    var response = Spine_V1_OpenSessionResponse()
                    response.session = 9
                    response.seconds = 600
                    response.answersMax = 8
                    guard let bytes: [UInt8] = try? response.serializedBytes() else { return }
                    reply.succeed(ByteBuffer(bytes: bytes))
                },
            ],
            group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "pipeline") { _ in SwiftLogNoOpLogHandler() })
    }

    /// Runs `body` with a server for each script, and a client of all of them in order.
    static func with(
        _ scripts: [Script], timeout: Duration = .seconds(600),
        body: (SpineClient, [PipelineServer]) async throws -> Void
    ) async throws {
        let servers = scripts.map { PipelineServer($0) }
        for server in servers {
            let address = try await server.server.start(host: "127.0.0.1", port: 0)
            server.port.withLock { $0 = address.port ?? 0 }
        }
        var settings = SpineClient.Settings()
        settings.timeout = timeout
        let client = try SpineClient(endpoints: servers.map(\.endpoint), settings: settings)
        let result: Result<Void, any Error>
        do {
            result = .success(try await body(client, servers))
        } catch {
            result = .failure(error)
        }
        await client.close()
        for server in servers { await server.server.stop(within: .zero) }
        try result.get()
    }

    static func echo(_ operation: Spine_V1_PipelineOperation) -> Spine_V1_PipelineResult {
        var result = Spine_V1_PipelineResult()
        result.number = operation.number
        if case .write = operation.operation {
            result.write.revision = 5
            result.write.results = [Spine_V1_WriteResult()]
        } else {
            result.get.record.key = operation.get.key
        }
        return result
    }

    static func error(
        _ operation: Spine_V1_PipelineOperation, _ code: Int32, _ message: String
    ) -> Spine_V1_PipelineResult {
        var result = Spine_V1_PipelineResult()
        result.number = operation.number
        result.error.code = code
        result.error.message = message
        return result
    }
}
