import ArgumentParser
import NodeRuntime

/// Limits a verb's help to the options that apply to it. The parser cannot hide a part of a shared option group, and
/// must still accept the whole group, because scripts give the same options to every verb.
enum VerbHelp {
    /// The verbs that use `--keyspace`. A verb also stands for its subcommands.
    private static let keyspaceVerbs: [String] = [
        "put", "get", "del", "txn", "watch", "lease", "query", "history", "feed", "read-snapshot",
        "status", "mirror", "retention", "role show", "role grant-permission", "audit search",
        "role revoke-permission", "audit set", "backup restore", "backup export-etcd",
        "backup open-empty", "backup timeline", "backup diff", "backup impact", "backup revert",
        "backup replay", "backup holds",
    ]

    /// The text of `spinectl help connection`.
    static var connection: String {
        func options(of group: any ParsableArguments.Type) -> String {
            let help: String = group.helpMessage(includeHidden: false, columns: nil)
            let lines: [String] = removing(["--keyspace", "-h,"], from: help)
            return lines.drop { $0 != "OPTIONS:" }.dropFirst().joined(separator: "\n")
        }
        return "CONNECTION OPTIONS:\n\(options(of: ConnectionOptions.self))\n"
            + "FHIR CONNECTION OPTIONS (pds, eps, ods, and fhir except fhir load):\n"
            + options(of: FHIRConnectionOptions.self)
    }

    /// - Parameter help: any message of the parser.
    static func arranged(_ help: String, of command: any ParsableCommand.Type) -> String {
        let sections: [OptionSection] = OptionSection.all(of: command)
        let lines: [Substring] = help.split(separator: "\n")
        func has(_ start: String) -> Bool { lines.contains { $0.hasPrefix(start + " ") } }
        func isVerb(_ verb: String) -> Bool { has("USAGE: spinectl \(verb)") }
        guard has("  --context") else { return HelpLayout.arranged(help, in: sections) }

        let own: [String] = OptionSection.own(of: command).flatMap(\.names).map { "--\($0)" }
        let names: String = "endpoints url context timeout cacert cert key credentials token-file"
        let shared: [String] = names.split(separator: " ").map { "--\($0)" }
            .filter { has("  \($0)") && !own.contains($0) }
        var hidden: [String] = shared
        if !keyspaceVerbs.contains(where: isVerb) { hidden.append("--keyspace") }
        let keyless: [String] = ["backup list", "backup audit", "backup copy", "backup repair"]
        if keyless.contains(where: isVerb) { hidden.append("--identity") }
        if isVerb("standby follow") { hidden.append("--trusted-before") }
        let rest: String = removing(hidden, from: help).joined(separator: "\n")
        return HelpLayout.arranged(rest, in: sections)
            + "\nCONNECTION OPTIONS (see `spinectl help connection`):\n  \(shared.joined(separator: " "))\n"
    }

    /// Gives the message of an error the usage line of its verb's help.
    static func arranged(error message: String) -> String {
        let lines: [Substring] = message.split(separator: "\n", omittingEmptySubsequences: false)
        return lines.map { (line: Substring) -> String in
            let words: [String] = line.split(separator: " ").map { String($0) }
            guard line.hasPrefix("Usage: spinectl "), words.contains(where: { $0.hasPrefix("[--") })
            else { return String(line) }
            let verb: [String] = Array(words.dropFirst(2).prefix { $0.first?.isLetter == true })
            let command: any ParsableCommand.Type = Spinectl.command(namedBy: verb)
            let plain: String = Spinectl.helpMessage(
                for: command, includeHidden: false, columns: nil)
            let help: [Substring] = arranged(plain, of: command).split(separator: "\n")
            guard let usage = help.first(where: { $0.hasPrefix("USAGE: ") }) else {
                return String(line)
            }
            return "Usage: \(usage.dropFirst("USAGE: ".count))"
        }.joined(separator: "\n")
    }

    /// Returns the lines of a help without these options. In the usage line, each has the form `[--name <value>]`.
    private static func removing(_ options: [String], from help: String) -> [String] {
        let labels: [String] = options.map { "  \($0) " }
        var isRemoved: Bool = false
        let lines: [Substring] = help.split(separator: "\n", omittingEmptySubsequences: false)
        return lines.compactMap { (line: Substring) -> String? in
            if !line.hasPrefix("   ") { isRemoved = labels.contains { line.hasPrefix($0) } }
            guard line.hasPrefix("USAGE: ") else { return isRemoved ? nil : String(line) }
            var words: [Substring] = line.split(separator: " ")
            for option in options {
                guard let index = words.firstIndex(of: Substring("[" + option)) else { continue }
                words.removeSubrange(index..<(index + 2))
            }
            return words.joined(separator: " ")
        }
    }
}
