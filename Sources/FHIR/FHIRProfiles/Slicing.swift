import JSON

/// `ElementDefinition.slicing` (R4 "Profiling FHIR", "Slicing").
struct Slicing: Sendable {
    enum Rules: String { case open, closed, openAtEnd }

    var discriminators: [Discriminator] = []
    var rules = Rules.open
    var isOrdered = false
    var description: JSONValue?

    static let byURL = Slicing(discriminators: [.init(kind: .value, path: "url")])
    static let byType = Slicing(discriminators: [.init(kind: .type, path: "$this")])

    /// Applies the `slicing` of a differential. Parts that it omits are inherited.
    mutating func merge(_ json: JSONValue) throws(ProfileError) {
        for entry in json.list("discriminator") {
            guard let kind = entry["type"]?.string.flatMap(Discriminator.Kind.init),
                let path = entry["path"]?.string
            else { throw ProfileError("a discriminator needs a path and one of R4's types") }
            if !discriminators.contains(where: { $0.kind == kind && $0.path == path }) {
                discriminators.append(Discriminator(kind: kind, path: path))
            }
        }
        if let text = json["rules"]?.string {
            guard let given = Rules(rawValue: text) else {
                throw ProfileError("the slicing rules must be open, closed or openAtEnd")
            }
            if rules != .closed { rules = given }
        }
        isOrdered = isOrdered || json["ordered"] == true
        description = json["description"] ?? description
    }

    var json: JSONValue {
        var object = JSONObject()
        if !discriminators.isEmpty {
            object["discriminator"] = .array(
                discriminators.map {
                    ["type": .string($0.kind.rawValue), "path": .string($0.path)]
                }
            )
        }
        object["description"] =
            description ?? (discriminators.isEmpty ? "By the rules of each slice." : nil)
        object["ordered"] = .bool(isOrdered)
        object["rules"] = .string(rules.rawValue)
        return .object(object)
    }
}

struct Discriminator: Sendable {
    enum Kind: String { case value, pattern, exists, type, profile }

    /// The restricted FHIRPath that R4 allows in a discriminator.
    enum Step: Equatable {
        case child(String)
        case `extension`(url: String)
        case ofType(String)
        case resolve
    }

    let kind: Kind
    let path: String
    /// nil if the path is outside the restricted form.
    let steps: [Step]?

    init(kind: Kind, path: String) {
        self.kind = kind
        self.path = path
        steps = Self.parse(path)
    }

    private static func parse(_ path: String) -> [Step]? {
        var steps: [Step] = []
        var rest = path[...]
        while steps.count < ProfileLimits.pathDepthMax {
            let name = rest.prefix { $0.isLetter || $0.isNumber || "$[]".contains($0) }
            rest = rest.dropFirst(name.count)
            if rest.first == "(" {
                guard let end = rest.firstIndex(of: ")") else { return nil }
                let argument = String(rest[..<end].dropFirst().filter { !"'\" ".contains($0) })
                rest = rest[end...].dropFirst()
                switch name {
                case "extension": steps.append(.extension(url: argument))
                case "ofType", "as": steps.append(.ofType(argument))
                case "resolve": steps.append(.resolve)
                default: return nil
                }
            } else if name.isEmpty {
                return nil
            } else if name != "$this" {
                steps.append(.child(String(name.prefix { $0 != "[" })))
            }
            guard let separator = rest.popFirst() else { return steps }
            guard separator == "." else { return nil }
        }
        return nil
    }
}
