/// What an RF2 file holds, according to its name (Release File Specification, 3.3.2).
package enum RF2File: Equatable, Sendable {
    package enum Content: Equatable, Sendable {
        case concepts, descriptions, relationships, concreteValues, identifiers
        case members([ReferenceSet.Field.Kind])

        /// The columns that must be present. All start with the identifier and the `RowState`.
        var columns: [String] {
            let own: String =
                switch self {
                case .concepts: "definitionStatusId"
                case .descriptions: "conceptId languageCode typeId term caseSignificanceId"
                case .relationships, .concreteValues:
                    "sourceId \(self == .relationships ? "destinationId" : "value") "
                        + "relationshipGroup typeId characteristicTypeId modifierId"
                case .identifiers: "identifierSchemeId referencedComponentId"
                case .members: "refsetId referencedComponentId"
                }
            let id: String = self == .identifiers ? "alternateIdentifier" : "id"
            return "\(id) effectiveTime active moduleId \(own)".split(separator: " ").map(
                String.init)
        }
    }

    case snapshot(Content)
    /// Stated relationships and OWL axioms, whose consequences the inferred relationships state.
    case statedForm
    case fullOrDelta

    /// Reads a name such as `der2_cRefset_LanguageUKCLSnapshot-en_GB1000000_20260311.txt`.
    package init?(name: String) {
        let parts: [Substring] = name.lowercased().split(separator: "_")
        // The prefix x marks a provisional release.
        guard parts.count >= 3, name.lowercased().hasSuffix(".txt"),
            ["sct2", "der2", "xsct2", "xder2"].contains(parts[0])
        else { return nil }
        let subtype: Substring = parts[2...].joined(separator: "_")[...]
        guard subtype.firstRange(of: "snapshot") != nil else {
            guard ["full", "delta"].contains(where: { subtype.firstRange(of: $0) != nil }) else {
                return nil
            }
            self = .fullOrDelta
            return
        }
        switch parts[1] {
        case "concept": self = .snapshot(.concepts)
        case "description", "textdefinition": self = .snapshot(.descriptions)
        case "relationship": self = .snapshot(.relationships)
        case "relationshipconcretevalues": self = .snapshot(.concreteValues)
        case "identifier": self = .snapshot(.identifiers)
        case "statedrelationship": self = .statedForm
        case "srefset" where subtype.hasPrefix("owl"): self = .statedForm
        default:
            let letters: [UInt8] = parts[1].utf8.dropLast("refset".count).map { $0 }
            let kinds: [ReferenceSet.Field.Kind] = letters.compactMap(ReferenceSet.Field.Kind.init)
            guard parts[1].hasSuffix("refset"), kinds.count == letters.count else { return nil }
            self = .snapshot(.members(kinds))
        }
    }
}
