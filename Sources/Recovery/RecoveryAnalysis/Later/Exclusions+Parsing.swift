import BackupRepository
import FHIRSchema
import Primitives
import RecordModel
import RecoveryRepository

extension Exclusions.Rule {
    /// The server keeps records of its own in step with these, so their writes are undone only whole.
    private static let wholeTypes: Set<String> = ["Binary", "Bundle", "Subscription"]

    /// - Parameter text: `[NAME@]FROM..TO[/TYPE[.ELEMENT]]`. One of the times may be left out, and a name may contain `@`.
    package init(parsing text: String) throws(BackupProblem) {
        let at = text.lastIndex(of: "@")
        let actor = at.map { String(text[..<$0]) }
        let parts: [Substring] = text[(at.map(text.index(after:)) ?? text.startIndex)...]
            .split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        let ends = parts[0].split(separator: "..", omittingEmptySubsequences: false)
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
        if parts.count > 1 { element = try Self.element(parsing: String(parts[1])) }
    }

    /// Checks a path against FHIR's definitions, and returns it as `ExclusionRule.element` has it.
    package static func element(parsing path: String) throws(BackupProblem) -> String {
        var names: [String] = path.split(separator: ".", omittingEmptySubsequences: false).map(
            String.init)
        guard var type = Schema.r4.resourceType(named: names[0]) else {
            throw BackupProblem(.refused, "\(names[0].debugDescription) is not a resource type")
        }
        guard !wholeTypes.contains(names[0]) else {
            throw BackupProblem(
                .refused, "the writes of a \(names[0]) are undone only whole; leave the type out")
        }
        for index in names.indices.dropFirst() {
            let (name, owner): (String, String) = (
                names[index], names[..<index].joined(separator: ".")
            )
            let property: Property? = type.property(named: name)
            guard type.primitive == nil, index > 1 || name != "id",
                let element = property?.element
                    ?? type.element(named: name.replacing("[x]", with: ""))
            else {
                throw BackupProblem(
                    .refused,
                    "\(owner) has no element \(name.debugDescription) that can be selected")
            }
            if index == names.count - 1 {
                names[index] = element.name + (element.isChoice ? "[x]" : "")
            } else if let property {
                type = property.type
            } else {
                throw BackupProblem(
                    .refused,
                    "name the type of \(owner).\(name), as in \(element.types[0].propertyName)")
            }
        }
        return names.joined(separator: ".")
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
