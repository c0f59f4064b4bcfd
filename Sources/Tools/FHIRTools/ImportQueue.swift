import Foundation

/// Hands groups of units from the reading thread to the sending threads. It holds one group, and
/// never lets two groups with a common target be in flight together.
final class ImportQueue: @unchecked Sendable {
    /// Guards all other properties.
    private let condition = NSCondition()
    private var waiting: [ImportUnit]?
    private var inFlight: Set<String> = []
    private var isClosed = false
    private var failure: (any Error)?

    /// Blocks until there is space. Throws the error that ended a sender.
    func push(_ group: [ImportUnit]) throws {
        let targets = Set(group.flatMap(\.targets))
        try change(when: { failure != nil || waiting == nil && inFlight.isDisjoint(with: targets) })
        {
            if let failure { throw failure }
            inFlight.formUnion(targets)
            waiting = group
        }
    }

    /// Nil when the queue is closed and empty, or a sender has failed.
    func pop() -> [ImportUnit]? {
        change(when: { failure != nil || waiting != nil || isClosed }) {
            defer { waiting = nil }
            return failure == nil ? waiting : nil
        }
    }

    func finished(_ group: [ImportUnit]) {
        change { inFlight.subtract(group.flatMap(\.targets)) }
    }

    /// An unknown outcome takes precedence, since it decides the exit code.
    func failed(_ error: any Error) {
        change {
            if failure == nil || (error as? ToolError)?.isOutcomeUnknown == true { failure = error }
        }
    }

    func close() { change { isClosed = true } }

    func checkFailure() throws { try change { if let failure { throw failure } } }

    private func change<Value>(when isReady: () -> Bool = { true }, _ body: () throws -> Value)
        rethrows -> Value
    {
        condition.lock()
        defer {
            condition.broadcast()
            condition.unlock()
        }
        while !isReady() { condition.wait() }
        return try body()
    }
}
