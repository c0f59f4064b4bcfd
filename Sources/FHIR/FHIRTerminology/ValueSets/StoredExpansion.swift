import JSON

/// The expansion that a ValueSet resource already has.
final class StoredExpansion: Sendable {
    let members: [Member]
    let byCode: [String: [Member]]
    let systems: [String]
    /// The versions of code systems from which it says that it was made.
    let sources: [Canonical]
    /// False if it is one page, or is marked as cut short.
    let isWhole: Bool
    private let expansion: JSONValue
    private let language: String

    /// Returns nil if there are neither codes nor a total, which says nothing about the contents.
    init?(of resource: JSONValue) {
        expansion = resource["expansion"] ?? .null
        language = resource["language"]?.string ?? "en"
        var members: [Member] = []
        var sources: [Canonical] =
            (Self.values("used-codesystem", expansion)
            + Self.values("version", expansion)).map(Canonical.init)
        var pending: [JSONValue] = expansion.items("contains").reversed()
        while let entry = pending.popLast() {
            pending += entry.items("contains").reversed()
            guard let system = entry["system"]?.string, let code = entry["code"]?.string else {
                continue
            }
            members.append(Member(system: system, code: code, listing: entry))
            if let version = entry["version"]?.string {
                sources.append(Canonical(url: system, version: version))
            }
        }
        if members.isEmpty, expansion["total"] != 0 { return nil }
        (self.members, self.sources) = (members, sources.distinct)
        byCode = Dictionary(grouping: members, by: \.code)
        systems = members.map(\.system).distinct
        let count: Int = Self.values("count", expansion).first.flatMap { Int($0) } ?? .max
        let total: Int? = expansion["total"]?.text.map { Int($0) ?? .max }
        isWhole =
            total.map { $0 <= members.count } ?? (members.count < count)
            && (expansion["offset"] ?? 0) == 0
            && expansion.extensionText("/valueset-unclosed") != "true"
            && expansion.extensionText("/valueset-toocostly") != "true"
    }

    /// The values of a parameter with which it was made.
    func values(_ name: String) -> [String] { Self.values(name, expansion) }

    private static func values(_ name: String, _ expansion: JSONValue) -> [String] {
        expansion.items("parameter").filter { $0["name"]?.string == name }.compactMap(\.valueText)
    }

    /// Whether it has all codes of its value set.
    var isComplete: Bool { isWhole && values("filter").isEmpty }

    /// Throws unless it was made in a way that answers the request.
    ///
    /// - Parameter isExpanding: false if only membership matters.
    func check(_ request: OperationParameters, of valueSet: ValueSet, isExpanding: Bool) throws {
        func require(_ condition: Bool, _ otherwise: @autoclosure () -> String) throws {
            if condition { return }
            throw TerminologyError(
                .notSupported, "vs-invalid",
                "ValueSet \(valueSet.label) can be evaluated only from its stored expansion, which "
                    + otherwise() + ".")
        }
        try require(isWhole, "is partial")
        let filter: String? = values("filter").first
        try require(filter == nil || filter == request.string("filter"), "was made with a filter")
        for name in ["activeOnly", "excludeNotForUI", "excludePostCoordinated"]
        where values(name) == ["true"] {
            try require(request.flag(name) == true, "was made with \(name)")
        }
        for name in Settings.systemVersionNames {
            for wanted in try request.strings(name).map(Canonical.init)
            where systems.contains(wanted.url) {
                let isPinned: Bool = valueSet.includes.contains {
                    $0.system?.url == wanted.url && $0.system?.version != nil
                }
                try require(
                    isPinned && name == "system-version" || sources.contains { $0.fits(wanted) },
                    "was not made from \(wanted)")
            }
        }
        guard isExpanding else { return }
        if let wanted = try request.string("displayLanguage").flatMap(Languages.init) {
            let own: String = values("displayLanguage").first ?? language
            try require(wanted.accepts(Languages(own)?.tags.first), "has another displayLanguage")
        }
        try require(
            request.flag("includeDesignations") != true
                || values("includeDesignations") == ["true"],
            "was made without includeDesignations")
        let declared: [String?] =
            expansion.items("property").map(\.text)
            + expansion.extensions("-ValueSet.expansion.property").map { $0.extensionText("code") }
        for name in ["property", "designation"] {
            for value in try request.strings(name) {
                try require(
                    values(name).contains(value) || name == "property" && declared.contains(value),
                    "lacks the \(name) \(value)")
            }
        }
        for wanted in try request.strings("useSupplement").map(Canonical.init) {
            try require(
                values("used-supplement").contains { Canonical($0).fits(wanted) },
                "was made without the supplement \(wanted)")
        }
    }
}
