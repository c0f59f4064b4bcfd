import FHIRCore
import FHIRSearch
import JSON
import Primitives

/// The resource of a conditional create or update must match the request's own criteria (docs/fhir.md, "Writes").
///
/// A new resource must meet all of them, or each repetition would create another. If the criteria have a match, it must
/// meet those that identify it, or the match may be somebody else's. The others may describe a state that the write ends.
/// A patch starts from its match and creates nothing, so it may change those too, and only gets a warning.
package struct OwnCriteriaRule: Sendable {
    private struct Claim: Sendable {
        var tree: JSONObject
        var items: [QueryItem]
        var isNew: Bool
    }

    private static let identifyingNames: Set<String> = ["identifier", "identifier:of-type", "url"]
    /// Resources that one view tests. A chain searches, so a resource with one gets a view of its own.
    private static let claimsPerView: Int = 100

    private let db: Database
    private let base: String

    package init(_ db: Database, base: String) { (self.db, self.base) = (db, base) }

    /// For a conditional create that has found its match, and writes nothing. A resource without the identifying
    /// element only stands in for the match.
    package func check(_ sent: JSONObject, found: Matches) async throws(FHIRFailure) {
        let items: [QueryItem] = Self.items(of: found.stillAll, isNew: false).filter {
            sent[String($0.name.prefix { $0 != ":" })] != nil
        }
        guard !items.isEmpty,
            let failed = try await firstFailure(
                [Claim(tree: sent, items: items, isNew: false)], [:])
        else { return }
        throw Self.failure(failed.item, isNew: false)
    }

    /// - Parameter resources: with their links resolved.
    /// - Returns: a warning for each patched resource that its criteria no longer identify, by key.
    func check(_ resources: [KeptResource], guards: [WriteGuard]) async throws(FHIRFailure)
        -> [Bytes: String]
    {
        var warnings: [Bytes: String] = [:]
        let written = Dictionary(resources.map { ($0.key, $0.tree) }) { $1 }
        var groups: [[(key: Bytes, claim: Claim)]] = [[]]
        for criteria in guards {
            guard let subject = criteria.subject, let tree = written[subject.key] else { continue }
            let items: [QueryItem] = Self.items(of: criteria, isNew: subject.isNew)
            guard !items.isEmpty else { continue }
            let member = (subject.key, Claim(tree: tree, items: items, isNew: subject.isNew))
            if subject.isPatched {
                guard let failed = try await firstFailure([member.1], written) else { continue }
                warnings[subject.key] =
                    "The patched resource no longer matches the request's criterion '\(failed.item.name)', so a repetition will not find it"
            } else if items.contains(where: { $0.name.contains(".") }) {
                groups.append([member])
            } else {
                if groups[0].count == Self.claimsPerView { groups.insert([], at: 0) }
                groups[0].append(member)
            }
        }
        for group in groups where !group.isEmpty {
            guard let failed = try await firstFailure(group.map(\.claim), written) else { continue }
            let resource: KeptResource? = resources.first { $0.key == group[failed.index].key }
            let failure = Self.failure(failed.item, isNew: group[failed.index].claim.isNew)
            throw resource?.located(failure) ?? failure
        }
        return warnings
    }

    private static func items(of criteria: WriteGuard, isNew: Bool) -> [QueryItem] {
        criteria.criteria.filter { isNew ? $0.name != "_type" : identifyingNames.contains($0.name) }
            .sorted { ($0.name, $0.value) < ($1.name, $1.value) }
    }

    private func firstFailure(_ claims: [Claim], _ written: [Bytes: JSONObject])
        async throws(FHIRFailure) -> (index: Int, item: QueryItem)?
    {
        // The search has just brought a plain base's replica up to date.
        try await db.withView(base: base, linearizable: !db.hasWholeViews) {
            view -> (index: Int, item: QueryItem)? in
            for (index, claim) in claims.enumerated() {
                for item in claim.items
                where try !view.wouldFind(
                    claim.tree, by: item.name, item.value, writtenWith: written)
                {
                    return (index, item)
                }
            }
            return nil
        }
    }

    /// It leaves out the value, which may identify a patient.
    private static func failure(_ item: QueryItem, isNew: Bool) -> FHIRFailure {
        let effect: String =
            isNew
            ? "so each repetition of the request would create another. Correct the criteria or the resource"
            : "so the stored resource that does may be another one. Correct the criteria, or change this value with a patch or a write to Type/id"
        let hint: String =
            SearchValue.split(item.value, at: ",").count > 1
            ? ". A comma separates alternatives: write one within a value as \\," : ""
        return FHIRFailure(
            .invalidRequest, .invalid,
            "The resource does not match the request's own criterion '\(item.name.prefix(100))', \(effect)\(hint)"
        )
    }
}
