import Foundation
import Primitives
import Testing

/// The requests in the folder `Script`. They are read at run time, so a new row needs no build.
///
/// | Line | Meaning |
/// |---|---|
/// | `name = a ;; b` | `<name>` stands for one of the values, chosen by the seed |
/// | `[name]` | Starts a section: an event's requests, or the probes |
/// | `check[:argument] callers \| fields` | A `RuleRequest`. The callers are `all`, `a,b`, or `-a,b` for all others |
/// | `+ check[:argument] \| fields` | Follows if the row before succeeded, with its `<id>` and `<etag>` |
struct LifeScript {
    /// Every response is also searched for markers that its caller must not see.
    enum Check: String {
        case any, ok, refused
        /// It succeeds, and is audited as an override of the argument's rule.
        case overrides
        /// It shows the argument's marker, or the prescriptions, of each of the person's records. `allergies` stands
        /// for those under every form of reference, and the result must have no other person's.
        case whole
        /// While the argument's marker is hidden, the result is the same for a right and a wrong `<guess>`.
        case blind
        /// Entries without the argument's element come last.
        case sorted
        /// The files are downloaded after the next event. With an argument, they must be whole.
        case exports
        /// Its notifications are checked from now on.
        case subscribes
    }

    struct Row {
        let place: String
        let check: Check
        let argument: String
        let text: String
    }

    struct Exchange {
        let callers: [LifeCaller.Kind]
        var rows: [Row]
    }

    private var sections: [String: [Exchange]] = [:]
    private var macros: [String: [String]] = [:]

    init() throws {
        let own = URL(fileURLWithPath: #filePath).deletingLastPathComponent().path + "/Script"
        let folder = ProcessInfo.processInfo.environment["SPINE_LIVES_SCRIPT"] ?? own
        for name in ["events.txt", "probes.txt"] {
            let text = try String(
                contentsOfFile: "\(folder)/\(name)", encoding: .utf8)
            var section = ""
            for (index, line) in text.components(separatedBy: "\n").enumerated()
            where !line.isEmpty && !line.hasPrefix("#") {
                if line.hasPrefix("[") {
                    section = String(line.dropFirst().dropLast())
                } else {
                    try add(line, to: section, place: "\(name):\(index + 1)")
                }
            }
        }
    }

    private mutating func add(_ line: String, to section: String, place: String) throws {
        let words: [String] = line.split(separator: " ", maxSplits: 2).map { String($0) }
        try #require(words.count == 3, "\(place)")
        if words[1] == "=" {
            macros[words[0]] = words[2].components(separatedBy: " ;; ")
            return
        }
        let check = words[words[0] == "+" ? 1 : 0].components(separatedBy: ":")
        let row = Row(
            place: place, check: try #require(Check(rawValue: check[0]), "\(place)"),
            argument: check.dropFirst().joined(), text: String(words[2].dropFirst(2)))
        if words[0] == "+", let last = sections[section]?.indices.last {
            sections[section]?[last].rows.append(row)
            return
        }
        let names = words[1] == "all" ? [] : words[1].drop { $0 == "-" }.split(separator: ",")
        let named = names.compactMap { LifeCaller.Kind(rawValue: String($0)) }
        try #require(named.count == names.count, "\(place) names an unknown caller")
        let excludes = named.isEmpty || words[1].hasPrefix("-")
        let callers = LifeCaller.Kind.allCases.filter { named.contains($0) != excludes }
        sections[section, default: []].append(Exchange(callers: callers, rows: [row]))
    }

    /// Each exchange of a section, with each of its callers.
    func turns(_ section: String) throws -> [(rows: [Row], caller: LifeCaller.Kind)] {
        let exchanges = try #require(sections[section], "the script lacks [\(section)]")
        return exchanges.flatMap { exchange in exchange.callers.map { (exchange.rows, $0) } }
    }

    func expanded(_ text: String, using random: inout SeededGenerator) -> String {
        let parts = text.utf8.split(separator: UInt8(ascii: "<"), omittingEmptySubsequences: false)
        var result = String(Substring(parts[0]))
        for part in parts.dropFirst().map({ Substring($0) }) {
            let name = String(part.prefix { $0 != ">" })
            let value = macros[name]?.randomElement(using: &random)
            result += value.map { expanded($0, using: &random) } ?? "<"
            result += part.dropFirst(value == nil ? 0 : name.count + 1)
        }
        return result
    }
}
