import NIOCore

/// Runs a connection's task on the connection's event loop, which saves waking a thread of the cooperative pool at each
/// step of a request (decision 0048).
final class EventLoopExecutor: TaskExecutor {
    /// Work on more bytes than this would delay the loop's other connections.
    static let briefBytesMax: Int = 64 << 10

    private let loop: any EventLoop

    init(_ loop: any EventLoop) { self.loop = loop }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Runs `body` on the cooperative pool, unless it is brief.
    static func leave<Value, Failure: Error>(
        unless isBrief: Bool = false, _ body: () async throws(Failure) -> Value
    ) async throws(Failure) -> Value {
        if isBrief { return try await body() }
        return try await withTaskExecutorPreference(globalConcurrentExecutor, operation: body)
    }
}
