import AccessModel
import FHIRCore
import FHIRProfiles
import FHIRSchema
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Checks the writes that change a base's rules.
struct GuideRule: Sendable {
    let db: Database

    /// Marks the guides whose rules take effect. A replay keeps the mark of its original.
    ///
    /// - Throws: a failure for a rule that could not be enforced.
    func admit(_ writes: inout WriteSet) async throws(FHIRFailure) {
        for (number, guide) in writes.resources.enumerated()
        where guide.type == BaseRules.guideType && writes.isFromClient {
            let rules: [BaseRules.Rule] = BaseRules(askedBy: guide).all
            guard !rules.isEmpty else { continue }
            let problem: String? = try await db.withView { view in
                try rules.compactMap { try self.problem(with: $0, in: view) }.first
            }
            if let problem {
                throw guide.located(
                    FHIRFailure(
                        .brokenRule, .businessRule,
                        "The ImplementationGuide cannot be active: \(problem)"))
            }
            writes.resources[number].terms.append(BaseRules.term)
            let types: String = Set(rules.map(\.type)).sorted().joined(separator: ", ")
            writes.warnings[guide.key] =
                "The guide's rules now apply to every write of \(types). Stored resources were not checked"
        }
    }

    private func problem(with rule: BaseRules.Rule, in view: SearchView) throws -> String? {
        guard db.clusterLevel >= .six else {
            return "its rules need cluster level 6 (spinectl upgrade status)"
        }
        guard ResourceType.exists(rule.type), rule.type != BaseRules.guideType else {
            return "a rule needs a resource type other than ImplementationGuide, not '\(rule.type)'"
        }
        guard let url = rule.profile else {
            let prefixes: [String] = db.services.owners.flatMap(\.prefixes) + ["Subscription/"]
            return prefixes.contains { $0.hasPrefix(rule.type + "/") }
                ? "the server itself writes \(rule.type) in this base, so no organisation can own it"
                : nil
        }
        do {
            guard !url.utf8.contains(where: { $0 <= 0x20 }),
                let profile = try Definitions(db).profileValidator(view).profiles.profile(url)
            else { return "the base lacks the profile '\(url)'. Store it first" }
            return profile.type.name == rule.type
                ? nil : "the profile \(url) is for \(profile.type.name), not \(rule.type)"
        } catch let error as ProfileError {
            return "\(error)"
        }
    }

    /// Without its required profile, a type would refuse every write.
    ///
    /// - Throws: if the writes remove or break a required profile, or one from which it derives.
    func keepProfiles(of rules: BaseRules, through writes: WriteSet) async throws(FHIRFailure) {
        guard writes.changesProfiles, rules.all.contains(where: { $0.profile != nil }) else {
            return
        }
        try await db.asServer(.writeCheck).withView { view in
            func isUsable(_ rule: BaseRules.Rule, after writes: WriteSet) throws -> Bool {
                let source = StoredDefinitions(
                    view: view, loaded: LoadedDefinitions(), pending: writes)
                do {
                    return try Profiles(source: source).profile(rule.profile ?? "")?.type.name
                        == rule.type
                } catch is ProfileError { return false }
            }
            for rule in rules.all {
                guard let url = rule.profile, try !isUsable(rule, after: writes),
                    try isUsable(rule, after: WriteSet())
                else { continue }
                throw FHIRFailure(
                    .conflicting, .conflict,
                    "ImplementationGuide/\(rule.guide) requires the profile \(url) for \(rule.type), which this request would remove or make unusable. Change that guide first"
                )
            }
        }
    }

    /// A rule binds every client of its type. A client that ownership restrains must not be able to end it.
    ///
    /// - Returns: whether the change needs the caller's override.
    func authorize(from old: BaseRules, to new: BaseRules) throws(FHIRFailure) -> Bool {
        let types: [String] = Set(old.all).symmetricDifference(new.all).map(\.type).sorted()
        for type in types { try db.access.require(.all(.update, of: type)) }
        guard let type = types.first(where: { old.isOwned($0) != new.isOwned($0) }) else {
            return false
        }
        guard OwnerRule(db: db).mayOverride else {
            throw .insufficientScope(
                "Starting or ending the ownership of \(type) needs the scope or role spine/override"
            )
        }
        return true
    }
}
