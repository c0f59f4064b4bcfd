import Foundation
import Synchronization

/// The file that keeps every message of a recovery.
package final class RecoveryLog: Sendable {
    /// Further warnings may be repeated.
    private static let warningsMax = 1_000

    private let file: FileHandle
    private let warnings = Mutex<Set<String>>([])

    init(_ file: FileHandle) { self.file = file }

    /// - Returns: false for a warning that an earlier step has given.
    package func add(_ line: String) -> Bool {
        let isNew = warnings.withLock {
            !line.hasPrefix("warning: ") || $0.count == Self.warningsMax
                || $0.insert(line).inserted
        }
        // The line also goes to standard error, and a full disk must not stop a step halfway.
        if isNew {
            try? file.write(contentsOf: Data("\(Date().ISO8601Format()) \(line)\n".utf8))
        }
        return isNew
    }
}
