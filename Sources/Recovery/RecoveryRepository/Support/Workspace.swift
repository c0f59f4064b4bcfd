import BackupRepository
import Foundation
import Synchronization

/// Where a tool keeps temporary files, and how it tells the operator what it is doing.
package final class Workspace: Sendable {
    private static let progressInterval: Duration = .seconds(2)

    /// A directory for temporary files.
    package let scratch: String
    private let say: @Sendable (String) -> Void
    private let lastProgress = Mutex(ContinuousClock.now)

    package init(scratch: String? = nil, say: @escaping @Sendable (String) -> Void) {
        self.scratch = scratch ?? ProcessInfo.processInfo.environment["TMPDIR"] ?? "/tmp"
        self.say = say
    }

    package func warn(_ text: String) { say("warning: \(text)") }
    package func note(_ text: String) { say(text) }

    /// A workspace that prints each line only once, for work that is repeated.
    package func withoutRepeats() -> Workspace {
        let said = Mutex<Set<String>>([])
        return Workspace(scratch: scratch) { [say] line in
            if said.withLock({ $0.insert(line).inserted }) { say(line) }
        }
    }

    /// For a program that repeats short work: the time before now does not count.
    package func restartProgress() { lastProgress.withLock { $0 = .now } }

    /// Prints at most one line every two seconds, and none for work that takes less.
    package func progress(
        _ activity: @autoclosure () -> String, _ done: some BinaryInteger,
        of total: some BinaryInteger, left: @autoclosure () -> Duration? = nil
    ) {
        let isDue = lastProgress.withLock { last in
            guard .now - last >= Self.progressInterval else { return false }
            last = .now
            return true
        }
        guard isDue else { return }
        let share = total > 0 ? " of \(total) (\(Int(100 * Double(done) / Double(total)))%)" : ""
        let time =
            left().map { ", about \(spoken(max(($0 / .seconds(1)).rounded(), 1))) left" } ?? ""
        say("\(activity()): \(done)\(share)\(time)")
    }

    /// A new directory that only this user can enter. It is deleted when `body` returns.
    package func withDirectory<Value>(_ body: (String) async throws -> Value) async throws -> Value
    {
        var template = Array("\(scratch)/spinectl-XXXXXX".utf8CString)
        guard let made = mkdtemp(&template).map({ String(cString: $0) }) else {
            throw Self.failure("create a directory in", scratch)
        }
        defer { try? FileManager.default.removeItem(atPath: made) }
        return try await body(made)
    }

    package static func failure(_ operation: String, _ path: String) -> BackupProblem {
        BackupProblem(.refused, "cannot \(operation) \(path): \(String(cString: strerror(errno)))")
    }
}

/// `4.2 s`, `12 min`, `3.5 h`.
package func spoken(_ seconds: Double) -> String {
    let (value, unit) =
        seconds < 120
        ? (seconds, "s") : seconds < 7_200 ? (seconds / 60, "min") : (seconds / 3_600, "h")
    let text = String(format: value < 1 ? "%.2f" : "%.1f", value)
    return "\(text.hasSuffix(".0") ? text.dropLast(2) : text[...]) \(unit)"
}

extension Workspace {
    /// The file has mode 0600, and gets its name only when it is complete.
    package static func replace(
        _ path: String, _ fill: (_ write: (String) throws -> Void) throws -> Void
    ) throws {
        var temporary = Array("\(path).XXXXXX".utf8CString)
        guard let file = fdopen(mkstemp(&temporary), "w") else {
            throw Workspace.failure("create", path)
        }
        defer {
            fclose(file)
            unlink(temporary)
        }
        try fill { if fputs($0, file) < 0 { throw Workspace.failure("write", path) } }
        guard fflush(file) == 0, rename(temporary, path) == 0 else {
            throw Workspace.failure("write", path)
        }
    }
}
