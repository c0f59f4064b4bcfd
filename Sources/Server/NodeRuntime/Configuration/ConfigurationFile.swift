import Glibc
import YAMLReading

/// etcd's YAML configuration file, as a list of flags and their values (docs/reference/flags.md).
struct ConfigurationFile {
    struct Setting {
        let flag: StartFlag
        /// As it would be written on the command line.
        let value: String
        /// `FILE:LINE: KEY`, for messages.
        let origin: String
    }

    /// The keys of etcd's two nested maps, and their flags. `nil`: not supported.
    private static let sections: [String: [String: String?]] = [
        "client-transport-security": [
            "cert-file": "cert-file", "key-file": "key-file", "trusted-ca-file": "trusted-ca-file",
            "client-cert-auth": "client-cert-auth", "auto-tls": "auto-tls",
            "allowed-hostname": "client-cert-allowed-hostname", "allowed-cn": nil,
            "client-cert-file": nil, "client-key-file": nil,
        ],
        "peer-transport-security": [
            "cert-file": "peer-cert-file", "key-file": "peer-key-file",
            "trusted-ca-file": "peer-trusted-ca-file", "client-cert-auth": "peer-client-cert-auth",
            "auto-tls": "peer-auto-tls", "allowed-hostname": "peer-cert-allowed-hostname",
            "allowed-cn": "peer-cert-allowed-cn", "client-cert-file": nil, "client-key-file": nil,
        ],
    ]
    /// etcd's files give these as a number of nanoseconds.
    private static let durations: Set = ["corrupt-check-time", "watch-progress-notify-interval"]
    /// YAML 1.1, which etcd reads, has more words for Booleans than Go's flags.
    private static let booleans = ["yes": "true", "on": "true", "no": "false", "off": "false"]
    /// etcd's sample file turns this check off, so many files do. Keeping it on is safe.
    private static let strictReconfiguration = StartFlag(
        "strict-reconfig-check", isBoolean: true,
        .idle(as: ["true"], "a membership change that would lose the quorum is always refused"))

    /// Without the keys that have no value.
    private(set) var settings: [Setting] = []
    private let path: String
    private let flags: [String: StartFlag]

    /// - Parameter ownFlags: the flags of `spined` by name, and whether each is Boolean.
    init(_ document: YAMLValue, path: String, ownFlags: [String: Bool]) throws(ConfigurationError) {
        self.path = path
        var flags = StartFlag.all
        for (name, isBoolean) in ownFlags where flags[name] == nil {
            flags[name] = StartFlag(name, isBoolean: isBoolean, .served)
        }
        flags["config-file"] = nil
        flags[Self.strictReconfiguration.name] = Self.strictReconfiguration
        self.flags = flags
        for entry in try Self.entries(of: document, at: path) {
            let origin = self.origin(of: entry)
            if let section = Self.sections[entry.key] {
                try addSection(entry, keys: section)
            } else if let flag = flags[entry.key] {
                try add(flag, entry.value, origin: origin)
            } else {
                throw Self.unknown(
                    entry.key, at: origin, among: Array(flags.keys) + Self.sections.keys)
            }
        }
    }

    /// Blocks. The path may be a pipe.
    static func read(_ path: String, flag: String = "--config-file") throws(ConfigurationError)
        -> YAMLValue
    {
        func failure() -> ConfigurationError {
            let reason = String(cString: strerror(errno))
            return ConfigurationError("\(flag): cannot read \(path): \(reason)")
        }
        guard let file = fopen(path, "re") else { throw failure() }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: YAMLValue.bytesMax + 1)
        let count = fread(&bytes, 1, YAMLValue.bytesMax + 1, file)
        guard ferror(file) == 0 else { throw failure() }
        do {
            return try YAMLValue(parsing: Array(bytes[..<count]))
        } catch {
            throw ConfigurationError("\(path)\(error.line.map { ":\($0)" } ?? ""): \(error.reason)")
        }
    }

    /// Whether the file can be read a second time, which a pipe cannot.
    static func isRegular(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    }

    private func origin(of entry: YAMLValue.Entry, in section: String? = nil) -> String {
        let key = entry.key.debugDescription.dropFirst().dropLast()
        return "\(path):\(entry.line): \(section.map { "\($0)." } ?? "")\(key)"
    }

    private mutating func addSection(
        _ section: YAMLValue.Entry, keys: [String: String?]
    ) throws(ConfigurationError) {
        for entry in try Self.entries(of: section.value, at: origin(of: section)) {
            let origin = self.origin(of: entry, in: section.key)
            guard let name = keys[entry.key] else {
                throw Self.unknown(entry.key, at: origin, among: Array(keys.keys))
            }
            if let flag = name.flatMap({ flags[$0] }) {
                try add(flag, entry.value, origin: origin)
            } else if ![.null, .scalar(""), .sequence([])].contains(entry.value) {
                throw ConfigurationError("\(origin): not supported; see docs/operations/tls.md")
            }
        }
    }

    private mutating func add(
        _ flag: StartFlag, _ value: YAMLValue, origin: String
    ) throws(ConfigurationError) {
        guard value != .null else { return }
        var text = try Self.text(of: value, at: origin)
        if flag.isBoolean { text = Self.booleans[text.lowercased()] ?? text }
        if Self.durations.contains(flag.option), UInt64(text) != nil { text += "ns" }
        if let other = settings.first(where: { $0.flag.option == flag.option }) {
            throw ConfigurationError("\(origin): already set by \(other.origin)")
        }
        settings.append(Setting(flag: flag, value: text, origin: origin))
    }

    /// A list becomes its items, separated by commas.
    private static func text(
        of value: YAMLValue, at origin: String
    ) throws(ConfigurationError) -> String {
        let items = if case .sequence(let items) = value { items } else { [value] }
        var texts: [String] = []
        for item in items {
            guard case .scalar(let text) = item else {
                throw ConfigurationError("\(origin): expected a value, or a list of values")
            }
            guard !text.utf8.contains(0) else {
                throw ConfigurationError("\(origin): the value contains a NUL character")
            }
            texts.append(text)
        }
        return texts.joined(separator: ",")
    }

    private static func entries(
        of value: YAMLValue, at origin: String
    ) throws(ConfigurationError) -> [YAMLValue.Entry] {
        switch value {
        case .null: return []
        case .mapping(let entries): return entries
        case .scalar, .sequence: throw ConfigurationError("\(origin): expected lines of KEY: VALUE")
        }
    }

    private static func unknown(
        _ key: String, at origin: String, among known: [String]
    ) -> ConfigurationError {
        let typed = Array(key.utf8.prefix(64))
        let nearest = known.map { (edits: typed.difference(from: Array($0.utf8)).count, key: $0) }
            .min { $0 < $1 }
        let advice =
            if let nearest, nearest.edits <= 4 {
                "did you mean \(nearest.key)?"
            } else {
                "spined --help lists the flags, and each flag is a key"
            }
        return ConfigurationError("\(origin): unknown key; \(advice)")
    }
}
