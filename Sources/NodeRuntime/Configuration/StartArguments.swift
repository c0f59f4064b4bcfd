/// A command line and an environment as etcd takes them, in the words that `spined` parses.
///
/// Go's flags have one dash or two, and truth values such as `--client-cert-auth=true`. Each may be given
/// by a variable instead: `ETCD_CLIENT_CERT_AUTH`. The command line wins.
package struct StartArguments: Sendable {
    static let variablePrefix = "ETCD_"

    package private(set) var words: [String] = []
    /// For the operator: what was given and does nothing.
    package private(set) var warnings: [String] = []
    /// The flags that variables have set.
    private var fromVariables: [StartFlag] = []

    /// - Parameter commandLine: without the program's name.
    package init(
        _ commandLine: [String], environment: [String: String]
    ) throws(ConfigurationError) {
        var rest = commandLine[...]
        var given: [(flag: StartFlag, value: String)] = []
        var own: [String] = []
        while let word = rest.popFirst() {
            guard let (flag, value) = Self.flag(in: word) else {
                own += Self.hasEmptyValue(word) ? [String(word.dropLast()), ""] : [word]
                continue
            }
            if let value {
                given.append((flag, value))
            } else if flag.isBoolean {
                given.append((flag, "true"))
            } else if let next = rest.popFirst() {
                given.append((flag, next))
            } else {
                throw ConfigurationError("--\(flag.name) needs a value")
            }
        }
        // Of two that are alike the parser takes the later one.
        try takeVariables(environment, besides: Set(given.map { $0.flag.option }))
        for (flag, value) in given { try take(flag, value, givenBy: "--\(flag.name)") }
        words += own
    }

    /// Which variables have set what an error speaks of: a line for each.
    package func origins(of error: String) -> [String] {
        let words = error.split { !$0.isLetter && $0 != "-" }
        return fromVariables.filter { flag in words.contains { $0 == "--\(flag.option)" } }
            .map { "--\($0.option) comes from the environment: \($0.variable)" }
    }

    private static func flag(in word: String) -> (StartFlag, value: String?)? {
        guard word.hasPrefix("-") else { return nil }
        let parts = word.drop { $0 == "-" }
            .split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard let name = parts.first, let flag = StartFlag.all[String(name)] else { return nil }
        return (flag, parts.count > 1 ? String(parts[1]) : nil)
    }

    /// `--flag=`, which the parser takes for a flag whose value is the next word.
    private static func hasEmptyValue(_ word: String) -> Bool {
        word.hasPrefix("--") && word.firstIndex(of: "=") == word.indices.last
    }

    private mutating func takeVariables(
        _ environment: [String: String], besides given: Set<String>
    ) throws(ConfigurationError) {
        let flags = Dictionary(uniqueKeysWithValues: StartFlag.etcds.map { ($0.variable, $0) })
        for (variable, value) in environment.sorted(by: { $0.key < $1.key })
        where variable.hasPrefix(Self.variablePrefix) {
            guard let flag = flags[variable] else {
                warnings.append("\(variable) does nothing: there is no flag of that name")
                continue
            }
            // An empty one is as good as none, as in etcd.
            guard !value.isEmpty else { continue }
            guard !given.contains(flag.option) else {
                warnings.append("\(variable) is not read, because --\(flag.option) is given")
                continue
            }
            if let other = fromVariables.first(where: { $0.option == flag.option }) {
                warnings.append("\(variable) is not read, because \(other.variable) is given")
                continue
            }
            try take(flag, value, givenBy: variable)
            fromVariables.append(flag)
        }
    }

    /// - Parameter source: the flag or the variable, for what is said of it.
    private mutating func take(
        _ flag: StartFlag, _ value: String, givenBy source: String
    ) throws(ConfigurationError) {
        var value = value
        if flag.isBoolean {
            guard let truth = StartFlag.truth(value) else {
                throw ConfigurationError("\(source): \"\(value)\" must be true or false")
            }
            value = "\(truth)"
        }
        switch flag.meaning {
        case .served where flag.isBoolean:
            words.removeAll { $0 == "--\(flag.option)" }
            if value == "true" { words.append("--\(flag.option)") }
        case .served where value.isEmpty: words += ["--\(flag.option)", ""]
        case .served: words.append("--\(flag.option)=\(value)")
        case .idle(let same, let why):
            if !same.contains(value) { warnings.append("\(source) does nothing here: \(why)") }
        case .refused(let same, let why):
            guard same.contains(value) else {
                throw ConfigurationError("\(source): \"\(value)\" is not served: \(why)")
            }
        }
    }
}
