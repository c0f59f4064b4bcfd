import FHIRDatabase
import NHSRecords
import Primitives
import RecordModel
import Synchronization

/// This member's copy of the directory of organisations, so that a check needs no read.
final class DirectoryCache: Sendable {
    typealias Refresh = Task<Result<DirectoryCopy, FHIRFailure>, Never>

    struct State {
        var copy = DirectoryCopy()
        /// When the last refresh ended.
        var checked: ContinuousClock.Instant?
        var hasFailed = false
        fileprivate var hasBeenRead = false
        fileprivate var hasTimedOut = false
        /// The newest refresh that has not ended.
        fileprivate var pending: (task: Refresh, hasStarted: Bool)?

        func isOlder(than age: Duration) -> Bool { checked.map { .now - $0 > age } ?? true }
        var isRefreshing: Bool { pending != nil }
        /// The copy is empty because every read so far has failed or is overdue.
        var isMissing: Bool { !hasBeenRead && (hasFailed || hasTimedOut) }
    }

    private let guarded = Mutex(State())

    var state: State { guarded.withLock { $0 } }

    /// A request has stopped waiting for a refresh.
    func timedOut() { guarded.withLock { $0.hasTimedOut = true } }

    /// Its read starts after this call. Refreshes run one at a time, and the callers that wait share the next.
    @discardableResult func refresh(from reader: DirectoryReader) -> Refresh {
        guarded.withLock { state in
            if let pending = state.pending, !pending.hasStarted { return pending.task }
            let running = state.pending?.task
            let task: Refresh = Task.detached {
                _ = await running?.value
                return await self.run(reader)
            }
            state.pending = (task, false)
            return task
        }
    }

    private func run(_ reader: DirectoryReader) async -> Result<DirectoryCopy, FHIRFailure> {
        var copy = guarded.withLock { state in
            state.pending?.hasStarted = true
            return state.copy
        }
        var failure: FHIRFailure?
        do throws(FHIRFailure) {
            let heads = try await reader.records(under: OrganisationList.headPrefix)
            // A revert writes the pages one by one, after their head.
            if heads != copy.heads || !copy.directory.damaged.isEmpty {
                copy = DirectoryCopy(
                    try await reader.records(under: OrganisationList.keyPrefix))
            }
        } catch {
            failure = error
        }
        guarded.withLock { state in
            (state.copy, state.checked, state.hasFailed) = (copy, .now, failure != nil)
            if failure == nil { state.hasBeenRead = true }
            if state.pending?.hasStarted == true { state.pending = nil }
        }
        return failure.map { .failure($0) } ?? .success(copy)
    }
}

struct DirectoryCopy: Sendable {
    let directory: OrganisationDirectory
    /// An import compares its list's head.
    let heads: [Record]

    init(_ records: [Record] = []) {
        heads = records.filter { $0.key.starts(with: OrganisationList.headPrefix) }
        directory = OrganisationDirectory(
            records: Dictionary(records.map { ($0.key, $0.value) }) { $1 })
    }
}
