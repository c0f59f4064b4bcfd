import Dispatch
import NIOHTTP1
import OutgoingHTTP
import SpineFHIR
import Synchronization

extension Servers {
    /// Blocks. It repeats the request on the next URL after 408, 429, 502, 503, 504 or a lost connection, and returns
    /// any other response.
    ///
    /// - Parameter path: relative to the base, and already percent-encoded. See `Streams` for it and the bodies.
    func send(
        _ method: HTTPMethod, _ path: @autoclosure @escaping () -> String,
        headers: HTTPHeaders = [:], body: [UInt8] = [], isRead: Bool = false,
        sink: Streams.Sink? = nil, chunks: (() -> BlockingResponse.Chunks)? = nil
    ) throws -> ServerResponse {
        let request = Request.command(method, path(), headers: headers, isRead: isRead)
        let streams = Streams(target: path, body: body, chunks: chunks, sink: sink)
        let isFacade: Bool = headers.contains(name: "X-Request-ID")
        do {
            return try CallingThread.run {
                try await transport.send(request, streams: streams) {
                    reply throws(Attempts.Failure) in try interpret(reply, isFacade: isFacade)
                }
            }
        } catch let failure as Attempts.Failure {
            var error = ToolError("no server is available; \(failure.error.afterEndpoint)")
            error.isOutcomeUnknown = failure.mayBeApplied
            throw failure.callersError ?? error
        }
    }

    private func interpret(_ reply: Reply, isFacade: Bool) throws(Attempts.Failure)
        -> ServerResponse
    {
        guard let body = reply.body else {
            throw Attempts.Failure(
                ofCaller: ToolError("a response exceeds \(Transport.responseBytesMax) bytes"))
        }
        let response = ServerResponse(
            status: reply.status, headers: reply.headers, body: body,
            secrets: reply.token.map { [$0] } ?? [], side: side)
        var failure = Attempts.Failure(
            status: reply.status, headers: reply.headers, isFacade: isFacade)
        guard failure.kind == .transient else { return response }
        failure.error.message = response.cause
        failure.retryAfter = .seconds(response.retryAfter ?? 0)
        throw failure
    }
}

/// Runs a task on the dedicated thread that waits for it, so that the task may block, and use that thread's objects.
private final class CallingThread: TaskExecutor {
    private let jobs = Mutex<[UnownedJob]>([])
    /// Counts the jobs.
    private let available = DispatchSemaphore(value: 0)

    static func run<Value>(_ work: @escaping () async throws -> Value) throws -> Value {
        let thread = CallingThread()
        nonisolated(unsafe) let work = work
        nonisolated(unsafe) var result: Result<Value, any Error>?
        Task(executorPreference: thread) {
            do { result = .success(try await work()) } catch { result = .failure(error) }
        }
        while true {
            thread.available.wait()
            let job: UnownedJob = thread.jobs.withLock { $0.removeFirst() }
            job.runSynchronously(on: thread.asUnownedTaskExecutor())
            if let result { return try result.get() }
        }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        jobs.withLock { $0.append(job) }
        available.signal()
    }
}
