import AsyncHTTPClient
import Dispatch
import NIOCore
import NIOHTTP1
import Synchronization

/// The response to a direct request, for a dedicated thread. The body is read only as fast as the caller takes it.
/// Releasing it cancels an unfinished request.
package final class BlockingResponse {
    /// Returns the next part of a request's body, and an empty one at its end. It runs on an event loop.
    package typealias Chunks = @Sendable () throws -> [UInt8]

    private let client: OutgoingClient
    private let inbox: Inbox
    private let task: HTTPClient.Task<Void>

    /// Of a streamed body.
    package var sentBytes: Int { inbox.sentBytes.load(ordering: .relaxed) }

    /// Starts the request.
    ///
    /// - Parameter chunks: a body to stream in place of `body`.
    package init(
        to method: HTTPMethod, _ url: String, headers: HTTPHeaders, body: [UInt8],
        chunks: Chunks? = nil, on client: OutgoingClient
    ) throws {
        let inbox = Inbox()
        var content: HTTPClient.Body? = body.isEmpty ? nil : .byteBuffer(ByteBuffer(bytes: body))
        if let chunks {
            let loop = client.direct.eventLoopGroup.any()
            content = .stream { writer in
                let done = loop.makePromise(of: Void.self)
                inbox.send(chunks, to: writer, done)
                return done.futureResult
            }
        }
        let request = try HTTPClient.Request(
            url: url, method: method, headers: headers, body: content)
        (self.client, self.inbox) = (client, inbox)
        task = client.direct.execute(request: request, delegate: inbox)
        task.futureResult.whenComplete { inbox.add($0.map { .end(nil) }) }
    }

    deinit {
        task.cancel()
        inbox.close()
    }

    /// - Returns: nil if nothing has arrived by the deadline.
    package func next(until deadline: DispatchTime) throws -> HTTPClientResponsePart? {
        guard inbox.available.wait(timeout: deadline) == .success else { return nil }
        let entry = inbox.state.withLock { $0.entries.removeFirst() }
        entry.taken?.succeed()
        return try entry.part.get()
    }
}

private final class Inbox: HTTPClientResponseDelegate, Sendable {
    typealias Response = Void

    struct Entry {
        var part: Result<HTTPClientResponsePart, any Error>
        /// The library delivers no more of the body until this succeeds.
        var taken: EventLoopPromise<Void>?
    }

    let state = Mutex((entries: [Entry](), isClosed: false))
    /// Counts the entries.
    let available = DispatchSemaphore(value: 0)

    let sentBytes = Atomic(0)

    /// Each chunk is a task of its own, so that the stack does not grow with the body.
    func send(
        _ chunks: @escaping BlockingResponse.Chunks, to writer: HTTPClient.Body.StreamWriter,
        _ done: EventLoopPromise<Void>
    ) {
        done.futureResult.eventLoop.execute {
            do {
                let chunk = try chunks()
                guard !chunk.isEmpty else { return done.succeed() }
                self.sentBytes.add(chunk.count, ordering: .relaxed)
                let written = writer.write(.byteBuffer(ByteBuffer(bytes: chunk)))
                written.cascadeFailure(to: done)
                written.whenSuccess { self.send(chunks, to: writer, done) }
            } catch {
                done.fail(error)
            }
        }
    }

    func didReceiveHead(task: HTTPClient.Task<Void>, _ head: HTTPResponseHead) -> EventLoopFuture<
        Void
    > {
        add(.success(.head(head)))
        return task.eventLoop.makeSucceededVoidFuture()
    }

    func didReceiveBodyPart(task: HTTPClient.Task<Void>, _ buffer: ByteBuffer) -> EventLoopFuture<
        Void
    > {
        let taken = task.eventLoop.makePromise(of: Void.self)
        add(.success(.body(buffer)), taken: taken)
        return taken.futureResult
    }

    func didFinishRequest(task: HTTPClient.Task<Void>) {}

    func add(
        _ part: Result<HTTPClientResponsePart, any Error>, taken: EventLoopPromise<Void>? = nil
    ) {
        let isClosed = state.withLock { state in
            if !state.isClosed { state.entries.append(Entry(part: part, taken: taken)) }
            return state.isClosed
        }
        if isClosed { taken?.succeed() } else { available.signal() }
    }

    func close() {
        let entries = state.withLock { state in
            defer { state = ([], true) }
            return state.entries
        }
        for entry in entries { entry.taken?.succeed() }
    }
}
