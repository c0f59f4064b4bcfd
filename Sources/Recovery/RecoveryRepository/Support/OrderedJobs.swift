import BackupRepository
import Foundation
import Threading

/// Runs jobs in parallel, and takes their results in the order in which they were started. For one task.
package final class OrderedJobs {
    /// Enough to keep every core busy.
    package static let countMax: Int = min(ProcessInfo.processInfo.activeProcessorCount + 1, 16)

    private var steps: [() async throws -> Void] = []

    package init() {}

    /// When it returns or throws, no job is running.
    package static func run(_ body: (OrderedJobs) async throws -> Void) async throws {
        let jobs = OrderedJobs()
        // The steps may refer to this object.
        defer { jobs.steps = [] }
        try await TaskScope.run {
            try await body(jobs)
            try await jobs.collect(leaving: 0)
        }
    }

    /// - Parameter work: runs on a thread of its own.
    package func start<Value: Sendable>(
        _ work: @escaping @Sendable () throws -> Value,
        then take: @escaping (Value) async throws -> Void = { _ in }
    ) {
        let task = TaskScope.spawn { try await offload(work) }
        steps.append { try await take(try await task.value) }
    }

    /// The step runs once the results of all earlier jobs have been taken.
    package func append(_ step: @escaping () async throws -> Void) { steps.append(step) }

    package func collect(leaving count: Int) async throws {
        while steps.count > count { try await steps.removeFirst()() }
    }
}
