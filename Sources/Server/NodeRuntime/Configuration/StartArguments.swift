/// A command line and an environment as etcd takes them, in the words that `spined` parses.
///
/// Go's flags have one dash or two, and truth values such as `--client-cert-auth=true`. Each may be given
/// by a variable instead: `ETCD_CLIENT_CERT_AUTH`, or by a key of `--config-file`. The command line
/// overrides a variable, and both override the file.
package struct StartArguments: Sendable {
    static let variablePrefix = "ETCD_"

    package private(set) var words: [String] = []
    /// For the operator: what was given and does nothing.
    package private(set) var warnings: [String] = []
    /// The flags that variables have set.
    private var fromVariables: [StartFlag] = []
    private var fromFile: [ConfigurationFile.Setting] = []
    /// Of the flags that are served, by `StartFlag.option`.
    private var values: [String: String] = [:]

    /// Reads the configuration file, if one is named.
    ///
    /// - Parameters:
    ///   - commandLine: without the program's name.
    ///   - ownFlags: the flags of `spined` by name, and whether each is Boolean.
    package init(
        _ commandLine: [String], environment: [String: String],
        ownFlags: () -> [String: Bool] = { [:] }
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
        if let path = values["config-file"], !path.isEmpty {
            let file = try ConfigurationFile(
                ConfigurationFile.read(path), path: path, ownFlags: ownFlags())
            let names = own.filter { $0.hasPrefix("--") }
                .map { String($0.dropFirst(2).prefix { $0 != "=" }) }
            try takeFile(file, besides: Set(given.map { $0.flag.option } + names))
        }
        words += own
    }

    /// The value of one of etcd's flags, wherever it was given.
    package func value(of name: String) -> String? { values[name] }

    /// Which variables and keys have set what an error speaks of: a line for each.
    package func origins(of error: String) -> [String] {
        let words = error.split { !$0.isLetter && $0 != "-" }
        let sources =
            fromVariables.map { (option: $0.option, source: "the environment: \($0.variable)") }
            + fromFile.map { (option: $0.flag.option, source: $0.origin) }
        return sources.filter { words.contains("--\($0.option)"[...]) }
            .map { "--\($0.option) comes from \($0.source)" }
    }

    static func flag(in word: String) -> (StartFlag, value: String?)? {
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
                warnings.append("\(variable) is ignored: there is no flag of that name")
                continue
            }
            // An empty one is as good as none, as in etcd.
            guard !value.isEmpty else { continue }
            guard !given.contains(flag.option) else {
                warnings.append("\(variable) is ignored, because --\(flag.option) is given")
                continue
            }
            if let other = fromVariables.first(where: { $0.option == flag.option }) {
                warnings.append("\(variable) is ignored, because \(other.variable) is given")
                continue
            }
            try take(flag, value, givenBy: variable)
            fromVariables.append(flag)
        }
    }

    private mutating func takeFile(
        _ file: ConfigurationFile, besides given: Set<String>
    ) throws(ConfigurationError) {
        for setting in file.settings {
            let option = setting.flag.option
            let variable = fromVariables.first { $0.option == option }?.variable
            if let other = given.contains(option) ? "--\(option)" : variable {
                warnings.append("\(setting.origin) is ignored, because \(other) is given")
                continue
            }
            try take(setting.flag, setting.value, givenBy: setting.origin)
            fromFile.append(setting)
        }
    }

    /// - Parameter source: the flag, the variable or the key, for what is said of it.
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
        if flag.meaning == .served { values[flag.option] = value }
        switch flag.meaning {
        case .served where flag.isBoolean:
            words.removeAll { $0 == "--\(flag.option)" }
            if value == "true" { words.append("--\(flag.option)") }
        case .served where value.isEmpty: words += ["--\(flag.option)", ""]
        case .served: words.append("--\(flag.option)=\(value)")
        case .idle(let same, let why):
            if !same.contains(value) { warnings.append("\(source) has no effect: \(why)") }
        case .refused(let same, let why):
            guard same.contains(value) else {
                throw ConfigurationError("\(source): \"\(value)\" is not supported: \(why)")
            }
        }
    }
}
