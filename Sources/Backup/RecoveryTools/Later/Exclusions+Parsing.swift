import BackupRepository
import Primitives

extension Exclusions.Rule {
    /// - Parameter text: `FROM..TO` or `NAME@FROM..TO`. One of the times may be left out, and a name may contain `@`.
    package init(parsing text: String) throws(BackupProblem) {
        let at = text.lastIndex(of: "@")
        let actor = at.map { String(text[..<$0]) }
        let ends = text[(at.map(text.index(after:)) ?? text.startIndex)...]
            .split(separator: "..", omittingEmptySubsequences: false)
        guard ends.count == 2, actor != "", ends != ["", ""] else {
            throw BackupProblem(
                .refused, "it must be FROM..TO or NAME@FROM..TO, with at least one of the times")
        }
        func time(_ word: Substring) throws(BackupProblem) -> UTCTime? {
            guard !word.isEmpty else { return nil }
            do throws(any Error) { return try UTCTime(parsing: String(word)) } catch {
                throw BackupProblem(.refused, "\(word.debugDescription) \(error)")
            }
        }
        self.init(actor: actor, from: try time(ends[0]), to: try time(ends[1]))
        if let from, let to, to < from {
            throw BackupProblem(.refused, "its start is after its end")
        }
    }
}
