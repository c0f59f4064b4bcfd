import ResourceLimits

/// How a FHIR request pays for memory. What a read returns stays charged until the request ends, so code that reads
/// much and drops it does so within `scoped`.
extension MemoryCharge {
    /// A read that returns no more than this is never refused, so that a large write can finish and be audited.
    static let unrefusedBytes: Int = 8 << 10

    /// nil in background work without an account, and in a task that has outlived its request.
    package static var current: MemoryCharge? {
        FHIRContext.current?.values.memory.flatMap { $0.isOpen ? $0 : nil }
    }

    /// Another charge of the current request.
    package static func part() -> MemoryCharge? {
        RequestAccount.current.map(MemoryCharge.init(to:))
    }

    /// Runs `body`, and then releases what it has charged.
    ///
    /// - Parameter budget: gives `body` an account of its own.
    package static func scoped<Value, Failure>(
        in budget: MemoryBudget? = nil, hasWorkLimit: Bool? = nil,
        _ body: () async throws(Failure) -> Value
    ) async throws(Failure) -> Value {
        let part: MemoryCharge? = budget.map { MemoryCharge(to: RequestAccount(in: $0)) } ?? part()
        defer { part?.end() }
        return try await FHIRContext {
            ($0.memory, $0.hasWorkLimit) = (part, hasWorkLimit ?? $0.hasWorkLimit)
        }.run {
            () async -> Result<Value, Failure> in
            do throws(Failure) { return .success(try await body()) } catch {
                return .failure(error)
            }
        }.get()
    }

    /// Resizes it for stored bytes, with their parsed strings and their text in a response.
    package func resize(forRead bytes: Int) -> RequestAccount.Refusal? {
        resize(to: 3 * bytes, force: bytes <= Self.unrefusedBytes)
    }

    /// Repeats `attempt` while other requests have the memory, and throws its last refusal.
    package func retrying(
        for time: Duration = .seconds(5), while isWanted: () -> Bool = { true },
        _ attempt: () -> RequestAccount.Refusal?
    ) async throws(RecordServiceError) {
        guard var refusal = attempt() else { return }
        let end: ContinuousClock.Instant = .now + time
        while refusal == .overload, .now < end, isWanted(),
            (try? await Task.sleep(for: .milliseconds(.random(in: 10...100)))) != nil
        {
            guard let next = attempt() else { return }
            refusal = next
        }
        throw RecordServiceError(refusal, in: account.budget)
    }

    /// Adds the bytes, after a short wait if necessary.
    package func take(_ bytes: Int) async throws(FHIRFailure) {
        do { try await retrying { add(bytes) } } catch { throw FHIRFailure(error) }
    }
}

extension RecordServiceError {
    package init(_ refusal: RequestAccount.Refusal, in budget: MemoryBudget) {
        self =
            switch refusal {
            case .overload: .noMemory(reason: budget.exhaustedMessage)
            case .limit: .tooMuchMemory(limit: budget.requestBytesMax)
            }
    }
}

extension FHIRFailure {
    package init(_ refusal: RequestAccount.Refusal, in budget: MemoryBudget) {
        self.init(RecordServiceError(refusal, in: budget))
    }
}
