import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The rules that a base's ImplementationGuides lay on its writes (docs/reference/fhir-bases.md, "A base's rules").
///
/// They are copied into the marker of `UniqueParameters` with each write of a guide. Every write compares that marker,
/// so none escapes a rule, and a base without rules reads nothing for them.
package struct BaseRules: Equatable, Sendable {
    package struct Rule: Hashable, Sendable {
        /// The id of the guide.
        package let guide: String
        package let type: String
        /// The required profile; nil if the type's resources belong to their creator's organisation.
        package let profile: String?
    }

    static let guideType: String = "ImplementationGuide"
    /// Marks a version of a guide whose rules were checked and put in force. A revert to any other brings no rules.
    static let term = IndexTerm(name: Bytes("_rules".utf8), value: Bytes("1".utf8))
    private static let ownedTypeURL: JSONValue = "urn:spine:owned-type"

    package private(set) var all: [Rule] = []

    init() {}

    /// The rules that a resource asks for. Only an active guide has any.
    init(askedBy guide: KeptResource) {
        guard guide.type == Self.guideType, guide.tree["status"] == "active" else { return }
        func items(_ name: String) -> [JSONValue] {
            guide.tree[name].map { $0.array ?? [$0] } ?? []
        }
        func rule(_ type: JSONValue?, _ profile: String?) -> Rule {
            Rule(guide: guide.id, type: type?.string ?? "", profile: profile)
        }
        all =
            items("global").map { rule($0["type"], $0["profile"]?.string ?? "") }
            + items("extension").filter { $0["url"] == Self.ownedTypeURL }.map {
                rule($0["valueCode"], nil)
            }
    }

    /// - Parameter marker: its value has a revision, and then a line for each rule.
    init(marker: Bytes) throws(FHIRFailure) {
        guard marker.contains(0x0A) else { return }
        for line in marker.split(separator: 0x0A).dropFirst() {
            let words: [String] = line.split(separator: 0x20).map {
                String(decoding: $0, as: UTF8.self)
            }
            guard 2...3 ~= words.count, ResourceType.exists(words[1]) else {
                throw FHIRFailure(
                    .fault, .exception,
                    "The base's rules in the record $unique cannot be read. An operator should put back its earlier version"
                )
            }
            all.append(Rule(guide: words[0], type: words[1], profile: words.dropFirst(2).first))
        }
    }

    /// The lines of the marker.
    var text: String {
        all.map { "\n\($0.guide) \($0.type)\($0.profile.map { " " + $0 } ?? "")" }.joined()
    }

    package func profiles(of type: String) -> [String] {
        Set(all.filter { $0.type == type }.compactMap(\.profile)).sorted()
    }

    /// Of the resource, and of the resources within it.
    func profiles(within resource: JSONObject) -> [String] {
        guard !all.isEmpty else { return [] }
        let found: [JSONObject] = Filing.resources(in: .object(resource), of: Set(all.map(\.type)))
        return Set(found.compactMap { $0["resourceType"]?.string }).sorted().flatMap(profiles(of:))
    }

    package func isOwned(_ type: String) -> Bool {
        all.contains { $0.type == type && $0.profile == nil }
    }

    func concern(_ writes: WriteSet) -> Bool {
        all.contains { rule in
            writes.resources.contains { $0.type == rule.type }
                || writes.deletions.contains { ResourceKey($0)?.type == rule.type }
        } || writes.resources.contains { !profiles(within: $0.tree).isEmpty }
    }

    func after(_ writes: WriteSet) -> BaseRules {
        let replaced = Set(writes.deletions + writes.resources.map(\.key))
        var next: BaseRules = self
        next.all.removeAll { replaced.contains(KeptResource.key(Self.guideType, $0.guide)) }
        for guide in writes.resources where guide.terms.contains(Self.term) {
            next.all += BaseRules(askedBy: guide).all
        }
        return next
    }
}

extension WriteSet {
    var changesProfiles: Bool {
        resources.contains { $0.type == "StructureDefinition" }
            || deletions.contains { $0.starts(with: "StructureDefinition/".utf8) }
    }

    var changesGuides: Bool {
        resources.contains { $0.type == BaseRules.guideType }
            || deletions.contains { $0.starts(with: "ImplementationGuide/".utf8) }
    }
}
