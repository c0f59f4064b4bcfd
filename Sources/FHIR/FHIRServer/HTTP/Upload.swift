import FHIRDatabase
import HTTPTypes
import Hummingbird
import NIOCore
import NIOHTTP1
import NIOPosix
import ResourceLimits

/// The body of a request, which the client may not have sent yet.
struct Upload {
    let client: any FHIRConnection
    let expectation: HTTPExpectation
    /// The client waits for `100 Continue`, or its body was refused.
    private(set) var isIncomplete: Bool
    private let body: RequestBody
    private let declaredBytes: Int

    init(_ request: Request, from client: any FHIRConnection) {
        self.client = client
        body = request.body
        expectation = HTTPExpectation(request.headers[values: .expect])
        isIncomplete = expectation != .absent
        // The decoder has checked the digits, so only an overflow fails here.
        declaredBytes = request.headers[.contentLength].map { Int($0) ?? .max } ?? 0
    }

    /// Deals with a body that has not been read when the response is ready.
    func conclude(_ response: inout Response, to head: RequestHead) {
        // The client may or may not send the body now (RFC 9110 §10.1.1).
        if isIncomplete { response.headers[.connection] = "close" }
        if head.hasBody, head.fields[.connection] == "close" { client.discardBody() }
    }

    /// Asks the client for the body if it waits for that, and reads all of it.
    mutating func receive(
        limits: FHIRLimits, memory: MemoryBudget
    ) async throws(FHIRFailure) -> ByteBuffer {
        isIncomplete = true
        let tooLarge = FHIRFailure(
            413, .tooLong, "The body is larger than \(limits.bodyBytesMax) bytes")
        guard declaredBytes <= limits.bodyBytesMax else { throw tooLarge }
        client.requestBody(bytesMax: limits.bodyBytesMax, isAwaited: expectation == .continueFirst)
        do {
            let bytes = try await BodyCollection.collect(
                body, upTo: limits.bodyBytesMax, within: .seconds(limits.bodySecondsMax),
                memory: memory)
            isIncomplete = false
            return bytes
        } catch is BodyCollection.TooLarge {
            throw tooLarge
        } catch is BodyCollection.OutOfMemory {
            throw FHIRFailure(
                503, .throttled, "Not done: \(memory.exhaustedMessage)", retryAfterSeconds: 1)
        } catch is BodyCollection.TooSlow {
            throw FHIRFailure(
                408, .timeout, "The body took longer than \(limits.bodySecondsMax) seconds")
        } catch let error as HTTPParserError where error != .invalidEOFState {
            throw FHIRFailure(parsing: error)
        } catch {
            throw FHIRFailure(400, .incomplete, "The body ended early")
        }
    }
}

enum BodyCollection {
    struct TooSlow: Error {}
    struct TooLarge: Error {}
    /// The memory budget refused or evicted the body.
    struct OutOfMemory: Error {}

    /// The whole body. Its bytes are reserved in `memory` until this returns.
    static func collect(
        _ body: RequestBody, upTo bytesMax: Int, within time: Duration,
        memory: MemoryBudget = MemoryBudget()
    ) async throws -> ByteBuffer {
        let (interruptions, interrupt) = AsyncStream<any Error>.makeStream()
        let reservation = MemoryReservation(.receiving, in: memory) {
            interrupt.yield(OutOfMemory())
        }
        defer { reservation.forceResize(to: 0) }
        // The timer of a cancelled `Task.sleep` stays, and wakes two threads when it expires.
        let timer = MultiThreadedEventLoopGroup.singleton.any().scheduleTask(in: TimeAmount(time)) {
            _ = interrupt.yield(TooSlow())
        }
        defer { timer.cancel() }
        return try await withThrowingTaskGroup(of: ByteBuffer.self) { group in
            group.addTask {
                var bytes = ByteBuffer()
                for try await part in body {
                    let count = bytes.readableBytes + part.readableBytes
                    guard count <= bytesMax else { throw TooLarge() }
                    guard reservation.resize(to: count) else { throw OutOfMemory() }
                    bytes.writeImmutableBuffer(part)
                }
                return bytes
            }
            group.addTask {
                for await cause in interruptions { throw cause }
                throw CancellationError()
            }
            defer { group.cancelAll() }
            guard let bytes = try await group.next() else { throw TooSlow() }
            return bytes
        }
    }
}
