import FHIRCore
import FHIRValidation
import JSON
import Primitives

/// Finds out whose relative a Person is.
extension PatientRecords {
    /// The types to which a Person's links are followed.
    package static let relativeTypes: Set<String> = ["RelatedPerson", "Person"]

    /// The RelatedPersons and Persons that the Persons among `people` are, by their links and those links' own. A deleted
    /// one counts by its last content or its identity record, and a link counts under any base URL.
    ///
    /// - Parameter written: by key, the resources that are about to be stored.
    /// - Returns: nil if the links exceed the limits of a merge.
    package func linkedPeople(of people: [JSONObject], written: [Bytes: Filing] = [:]) throws
        -> [Filing]?
    {
        var (links, seen, found): ([ResourceURL], Set<Bytes>, [Filing]) = (
            people.flatMap(Self.relatives), [], []
        )
        for _ in 0..<PatientIdentity.linksMax where !links.isEmpty {
            let names: [String] = links.filter { seen.insert($0.key).inserted }.map(\.name)
            guard seen.count <= PatientIdentity.recordsMax * people.count else { return nil }
            let targets: [Filing] = try names.compactMap {
                try written[Bytes($0.utf8)] ?? relative($0).map(Filing.init)
            }
            found += targets
            links = targets.flatMap { Self.relatives(of: $0.tree) }.filter {
                !seen.contains($0.key)
            }
        }
        return links.isEmpty ? found : nil
    }

    private static func relatives(of person: JSONObject) -> [ResourceURL] {
        guard person.has("resourceType", equalTo: "Person") else { return [] }
        return (person["link"]?.array ?? []).compactMap {
            $0["target"]?["reference"]?.string.flatMap(ResourceURL.init)
        }.filter { relativeTypes.contains($0.type) }
    }

    /// - Parameter name: `Type/id`.
    private func relative(_ name: String) throws -> JSONObject? {
        try newest { try $0.lastContent(at: name) }?.tree ?? identityRecord(name).record.facts
    }

    /// The facts that a relative must leave at its removal: a Person with nothing but a label and links.
    ///
    /// - Parameter isErasure: the earlier versions of linked Persons outlast it, and the index has no links of theirs.
    /// - Returns: nil if they protect nobody.
    func remains(ofRelative name: String, isErasure: Bool) throws -> JSONObject? {
        guard let tree: JSONObject = try relative(name) else { return nil }
        let filing = Filing(tree)
        let (ids, numbers): (Set<String>, Set<String>) = (
            filing.mentions.ids, filing.mentions.numbers.union(PatientMentions.numbers(of: tree))
        )
        let further: [String] = Self.relatives(of: tree).map(\.name)
        guard
            try mayHaveReferrers(Bytes(name.utf8))
                || isErasure
                    && (!further.isEmpty
                        || max(filing.label, restriction(ids: ids, numbers: numbers))
                            != .unrestricted)
        else { return nil }
        var targets: [JSONValue] = (ids.sorted().map { "Patient/" + $0 } + further).map {
            ["reference": .string($0)]
        }
        targets += numbers.sorted().map {
            ["identifier": ["system": .string(NHSNumber.system), "value": .string($0)]]
        }
        var facts = JSONObject(["resourceType": "Person"])
        if filing.label != .unrestricted { facts["meta"] = ["security": [["code": "R"]]] }
        if !targets.isEmpty { facts["link"] = .array(targets.map { ["target": $0] }) }
        return facts.members.count > 1 ? facts : nil
    }
}
