import JSON

/// The choices of a request that decide what a value set's rules mean.
struct Settings: Sendable {
    static let systemVersionNames: [String] = [
        "force-system-version", "system-version", "check-system-version",
    ]
    static let names: Set<String> = Set(
        systemVersionNames + ["default-valueset-version", "useSupplement", "versionsMatch"])

    /// Of two that conflict, the first decides.
    private(set) var entries: [(name: String, value: Canonical)] = []
    /// The version that the code in question states. It applies where a rule leaves the choice.
    var stated: Canonical?
    /// Whether a retired code that an include names also stands for its successors.
    var followsHistory: Bool = false

    mutating func add(_ parameters: [(name: String, value: JSONValue)]) throws(TerminologyError) {
        for (name, value) in parameters where Self.names.contains(name) {
            guard let text = value.text, entries.count < TerminologyLimits.valuesMax else {
                throw OperationParameters.invalid(
                    name, "a canonical URL, given at most \(TerminologyLimits.valuesMax) times")
            }
            entries.append((name, Canonical(text)))
        }
    }

    func values(_ name: String) -> [Canonical] { entries.filter { $0.name == name }.map(\.value) }

    func version(_ name: String, of url: String) -> String? {
        entries.first { $0.name == name && $0.value.url == url }?.value.version
    }

    /// The version that a rule asks for, and the parameter that chose it.
    func version(for system: Canonical) -> (version: String?, parameter: String?) {
        for name in Self.systemVersionNames
        where system.version == nil || name == "force-system-version" {
            if let version = version(name, of: system.url) { return (version, name) }
        }
        return (system.version, nil)
    }

    /// A text that differs between settings.
    var key: String {
        let own: [String] =
            entries.map { "\($0.name)=\($0.value)" } + (stated.map { ["\($0)"] } ?? [])
        return own.reduce(followsHistory ? "h" : "") { "\($0) \($1.utf8.count):\($1)" }
    }

    func completing(valueSet canonical: Canonical) -> Canonical {
        Canonical(
            url: canonical.url,
            version: canonical.version ?? version("default-valueset-version", of: canonical.url))
    }

    /// The error if `check-system-version` does not allow this version.
    func fault(in system: Canonical) -> TerminologyError? {
        guard let required = version("check-system-version", of: system.url),
            !Canonical.version(system.version, fits: required)
        else { return nil }
        return TerminologyError(
            .exception, "version-error",
            "CodeSystem \(system) is not allowed: check-system-version requires \(required).")
    }
}
