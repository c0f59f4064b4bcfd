import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository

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

extension Exclusions.Rule {
    /// - Parameter text: `KEYSPACE@REVISION`.
    package init(transaction text: String) throws(BackupProblem) {
        let parts: [Substring] = text.split(separator: "@", omittingEmptySubsequences: false)
        guard parts.count == 2, KeyspaceID(nameOrShard: String(parts[0])) != nil,
            let revision = Int64(parts[1]), revision > 0
        else {
            throw BackupProblem(.refused, "it must be KEYSPACE@REVISION, such as fhir@1042")
        }
        self.init(keyspace: String(parts[0]), revision: revision)
    }
}

extension Exclusions.Entry {
    /// - Parameter text: `ACTOR@TIME`. The actor may contain `@`.
    package init(parsing text: String) throws(BackupProblem) {
        guard let at = text.lastIndex(of: "@"), at != text.startIndex,
            let time = try? UTCTime(parsing: String(text[at...].dropFirst()))
        else {
            throw BackupProblem(
                .refused, "it must be ACTOR@TIME, exactly as `spinectl audit search` prints them")
        }
        self.init(actor: String(text[..<at]), time: time)
    }
}

extension Exclusions {
    /// - Parameter list: a transaction or an audit entry on each line. Empty lines and those that start with `#` do not count.
    package init(list: String) throws(BackupProblem) {
        var (rules, entries): ([Rule], [Entry]) = ([], [])
        let lines = list.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (index, line) in lines.enumerated() {
            let start: Substring = line.drop(while: \.isWhitespace)
            guard let last = start.lastIndex(where: { !$0.isWhitespace }), start.first != "#" else {
                continue
            }
            if let rule = try? Rule(transaction: String(start[...last])) {
                rules.append(rule)
            } else if let entry = try? Entry(parsing: String(start[...last])) {
                entries.append(entry)
            } else {
                throw BackupProblem(
                    .refused, "line \(index + 1) is neither KEYSPACE@REVISION nor ACTOR@TIME")
            }
        }
        guard !rules.isEmpty || !entries.isEmpty else {
            throw BackupProblem(.refused, "it names no transaction and no audit entry")
        }
        self.init(rules, entries: entries)
    }
}
