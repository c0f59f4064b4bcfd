import NIOCore
import RecordModel

/// Runs a connection's task on the connection's event loop, which saves waking a thread of the cooperative pool at each
/// step of a request (decision 0048).
package final class EventLoopExecutor: TaskExecutor {
    /// Parsing or writing more bytes than this would delay the loop's other connections.
    package static let briefBytesMax: Int = 64 << 10
    /// Less for a request's body, because some invariants take quadratic time.
    package static let briefBodyBytesMax: Int = 16 << 10

    private let loop: any EventLoop

    package init(_ loop: any EventLoop) { self.loop = loop }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Runs `body` on the cooperative pool, unless it is brief.
    package static func leave<Value, Failure: Error>(
        unless isBrief: Bool = false, _ body: () async throws(Failure) -> Value
    ) async throws(Failure) -> Value {
        if isBrief { return try await body() }
        return try await withTaskExecutorPreference(globalConcurrentExecutor, operation: body)
    }

    /// Runs `body`, which parses the records, on the cooperative pool if they are large.
    package static func leave<Value, Failure: Error>(
        toParse records: some Sequence<Record>, _ body: () throws(Failure) -> Value
    ) async throws(Failure) -> Value {
        try await leave(unless: records.reduce(0) { $0 + $1.value.count } <= briefBytesMax, body)
    }
}
