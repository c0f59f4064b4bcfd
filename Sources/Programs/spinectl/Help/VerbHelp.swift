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
