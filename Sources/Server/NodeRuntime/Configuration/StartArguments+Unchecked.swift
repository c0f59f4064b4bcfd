import YAMLReading

extension StartArguments {
    /// The value of one of etcd's flags, when the arguments as a whole were rejected. It lets the
    /// error be written in the log format that they ask for.
    package static func uncheckedValue(
        of name: String, _ commandLine: [String], environment: [String: String]
    ) -> String? {
        func given(_ name: String) -> String? {
            for (index, word) in commandLine.enumerated().reversed() {
                guard let (flag, value) = flag(in: word), flag.name == name else { continue }
                return value ?? commandLine.dropFirst(index + 1).first
            }
            let value = StartFlag.all[name].flatMap { environment[$0.variable] }
            return value == "" ? nil : value
        }
        if let value = given(name) { return value }
        guard let path = given("config-file"), ConfigurationFile.isRegular(path),
            case .mapping(let entries)? = try? ConfigurationFile.read(path),
            case .scalar(let value)? = entries.first(where: { $0.key == name })?.value
        else { return nil }
        return value
    }
}
