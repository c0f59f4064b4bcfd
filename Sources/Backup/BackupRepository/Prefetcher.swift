/// Runs jobs ahead of their consumer, and returns their results in order. If the consumer stops early, the enclosing
/// `TaskScope` ends the jobs in flight.
package struct Prefetcher<Job: Sendable, Output: Sendable> {
    private var jobs: ArraySlice<Job>
    private let countMax: Int
    private let bytesMax: Int
    private let bytes: (Job) -> Int
    private let work: @Sendable (Job) async throws -> Output
    private var running: [(task: Task<Output, any Error>, bytes: Int)] = []

    /// - Parameter bytesMax: of the jobs in flight together. One job runs whatever its size.
    package init(
        _ jobs: [Job], countMax: Int = 16, bytesMax: Int = 40 << 20,
        bytes: @escaping (Job) -> Int = { _ in 0 },
        work: @escaping @Sendable (Job) async throws -> Output
    ) {
        self.jobs = jobs[...]
        self.countMax = countMax
        self.bytesMax = bytesMax
        self.bytes = bytes
        self.work = work
    }

    /// When it throws, no job is running any more.
    package mutating func next() async throws -> Output? {
        do {
            try Task.checkCancellation()
            fill()
            guard let first = running.first else { return nil }
            let output = try await first.task.cancellableValue
            running.removeFirst()
            fill()
            return output
        } catch {
            for (task, _) in running { task.cancel() }
            for (task, _) in running { _ = await task.result }
            (jobs, running) = ([], [])
            throw error
        }
    }

    private mutating func fill() {
        while let job = jobs.first, running.count < countMax,
            running.isEmpty || running.reduce(bytes(job), { $0 + $1.bytes }) <= bytesMax
        {
            jobs.removeFirst()
            running.append((TaskScope.spawn { [work] in try await work(job) }, bytes(job)))
        }
    }
}
