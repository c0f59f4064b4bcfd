import BackupRepository
import Synchronization

/// The uploads that a coordinator has requested. Each is a task of the enclosing `TaskScope`.
final class Uploads<Upload: Sendable>: Sendable {
    typealias Outcome = (upload: Upload, result: Result<GroupUpload.Result, any Error>)

    private let state = Mutex<(tasks: [Int: Task<Void, any Error>], ended: [Outcome])>(([:], []))

    func start(
        _ upload: Upload, number: Int,
        _ work: @escaping @Sendable () async throws -> GroupUpload.Result
    ) {
        state.withLock { state in
            state.tasks[number] = TaskScope.spawn { [self] in
                let result: Result<GroupUpload.Result, any Error>
                do { result = .success(try await work()) } catch { result = .failure(error) }
                self.state.withLock {
                    if $0.tasks.removeValue(forKey: number) != nil {
                        $0.ended.append((upload, result))
                    }
                }
            }
        }
    }

    func takeEnded() -> [Outcome] {
        state.withLock { state in
            defer { state.ended = [] }
            return state.ended
        }
    }

    /// A cancelled upload has no outcome.
    func cancel(except kept: Set<Int> = []) {
        let unwanted = state.withLock { state in
            defer { state.tasks = state.tasks.filter { kept.contains($0.key) } }
            return state.tasks.filter { !kept.contains($0.key) }
        }
        for task in unwanted.values { task.cancel() }
    }
}
