import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Lets only the organisation that created a resource change or delete it.
///
/// The owner is a record term, which no client can write. The tag only shows it, or asks for another.
struct OwnerRule: Sendable {
    struct Verdict: Sendable {
        /// By the key of each written resource of an owned type.
        var owners: [Bytes: String?] = [:]
        /// The stored versions that it has judged.
        var versions: [Bytes: Precondition] = [:]
        var overrides: Bool = false

        func mark(_ resources: inout [KeptResource]) {
            for (number, resource) in resources.enumerated() {
                if let owner = owners[resource.key] { resources[number].setOwner(owner) }
            }
        }
    }

    static let termName = Bytes("_owner".utf8)
    fileprivate static let tagSystem: JSONValue = "urn:spine:owner"

    let db: Database

    /// Without authentication, no caller can be told from another.
    var mayOverride: Bool {
        db.access.grant.isUnrestricted || db.access.policy.rights.contains(.override)
    }

    /// Those that the audit log records as verified. A header only chooses among them.
    private var organisations: [String] {
        let codes: [String] =
            db.audit?.admission.auditDetail[.organisation]?.split(separator: ",").map(String.init)
            ?? []
        return codes.allSatisfy { ResourceID.isValid($0) } ? codes : []
    }

    func check(_ writes: WriteSet, _ rules: BaseRules) async throws(FHIRFailure) -> Verdict {
        let written: [KeptResource] = writes.resources.filter { rules.isOwned($0.type) }
        let deleted: [Bytes] = writes.deletions.filter {
            rules.isOwned(ResourceKey($0)?.type ?? "")
        }
        guard !written.isEmpty || !deleted.isEmpty else { return Verdict() }
        return try await db.asServer(.writeCheck).withView { view in
            try view.prefetch(
                deleted + written.filter { !$0.hasNewID }.map(\.key), withLastVersions: true)
            var verdict = Verdict()
            for key in deleted {
                let stored: Record? = try view.lastVersion(of: key)?.content
                verdict.versions[key] = Precondition(unchanged: stored)
                if let stored { _ = try owner(of: stored, &verdict) }
            }
            for resource in written {
                var last: Record?
                if !resource.hasNewID {
                    let newest: RecordVersion? = try view.lastVersion(of: resource.key)
                    verdict.versions[resource.key] = Precondition(unchanged: newest?.content)
                    // A deleted resource keeps its owner.
                    last =
                        try newest?.content
                        ?? newest.flatMap {
                            try view.lastVersion(of: $0.key, before: $0.modRevision)?.content
                        }
                }
                do throws(FHIRFailure) {
                    let next: String? = try owner(of: resource, replacing: last, &verdict)
                    verdict.owners[resource.key] = .some(next)
                } catch { throw resource.located(error) }
            }
            return verdict
        }
    }

    /// Checks that the caller may change the stored resource.
    private func owner(of stored: Record, _ verdict: inout Verdict) throws(FHIRFailure) -> String? {
        let owner: String? = stored.terms.first { $0.name == Self.termName }.map {
            String(decoding: $0.value, as: UTF8.self)
        }
        if let owner, organisations.contains(owner) { return owner }
        // The owner is not named, because the caller may have no right to read the resource.
        let cause: String =
            owner == nil
            ? "has no owner, as it is older than the base's rule or was created without one"
            : organisations.isEmpty
                ? "belongs to an organisation, and the token has no organisation's code"
                : "belongs to another organisation"
        try override(stored.key, cause, &verdict)
        return owner
    }

    private func owner(of resource: KeptResource, replacing last: Record?, _ verdict: inout Verdict)
        throws(FHIRFailure) -> String?
    {
        let present: String? = try last.flatMap { record throws(FHIRFailure) in
            try owner(of: record, &verdict)
        }
        // A tag from before the rule must not come true through an administrator's edit.
        var shown: Set<String> = present.map { [$0] } ?? []
        if present == nil, let last { shown = Self.codes(in: try StoredResource(last)?.tree) }
        let asked: Set<String> = Self.codes(in: resource.tree).subtracting(shown)
        guard asked.count <= 1, asked.allSatisfy({ ResourceID.isValid($0) }) else {
            throw FHIRFailure(
                .brokenRule, .value,
                "The tag urn:spine:owner takes one organisation's code, of 1 to 64 of A-Z a-z 0-9 - .",
                expression: "\(resource.type).meta.tag")
        }
        if let code = asked.first {
            if last != nil || !organisations.contains(code) {
                try override(resource.key, "cannot be given to \(code) by this caller", &verdict)
            }
            return code
        }
        guard last == nil else { return present }
        if organisations.count == 1 { return organisations[0] }
        try override(
            Bytes(resource.type.utf8),
            organisations.isEmpty
                ? "needs an owner in this base, and the token has no organisation's code"
                : "needs one owner. Name one of the token's organisations in the tag urn:spine:owner",
            &verdict)
        return nil
    }

    private static func codes(in resource: JSONObject?) -> Set<String> {
        let tags: [JSONValue] = resource?["meta"]?["tag"]?.array ?? []
        return Set(tags.filter { $0["system"] == tagSystem }.map { $0["code"]?.string ?? "" })
    }

    private func override(_ key: Bytes, _ cause: String, _ verdict: inout Verdict)
        throws(FHIRFailure)
    {
        verdict.overrides = true
        guard !mayOverride else { return }
        let name = String(decoding: key, as: UTF8.self)
        var failure = FHIRFailure.insufficientScope(
            "\(name) \(cause). An override needs the scope or role spine/override")
        if ResourceKey(key) != nil { failure.deniedResource = name }
        throw failure
    }
}

extension KeptResource {
    fileprivate mutating func setOwner(_ owner: String?) {
        var meta: JSONObject = tree["meta"]?.object ?? JSONObject()
        var tags: [JSONValue] = (meta["tag"]?.array ?? []).filter {
            $0["system"] != OwnerRule.tagSystem
        }
        terms.removeAll { $0.name == OwnerRule.termName }
        if let owner {
            terms.append(IndexTerm(name: OwnerRule.termName, value: Bytes(owner.utf8)))
            // Redaction keeps `meta`, where the tag would show a restricted person's practice.
            if !Filing.personTypes.contains(type) {
                tags.append(["system": OwnerRule.tagSystem, "code": .string(owner)])
            }
        }
        meta["tag"] = tags.isEmpty ? nil : .array(tags)
        if meta.members.isEmpty {
            tree["meta"] = nil
        } else {
            tree.set("meta", to: .object(meta), after: "id")
        }
    }
}
