import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// Rewrites the links of resources before they are stored.
struct LinkResolver: Sendable {
    let db: Database
    let requestBase: String

    /// Gives the links of the resources the form in which every member finds them. URLs of this base become relative,
    /// and conditional references become literal (FHIR R4 "RESTful API", "Conditional References").
    ///
    /// An edit leaves the links that the stored version has, so that it cannot fail for an old fault.
    func resolve(_ writes: inout WriteSet, stored: [Bytes: JSONObject])
        async throws(FHIRFailure)
    {
        lazy var links: LocalLinks = LocalLinks(
            bases: db.settings.localBases(requestBase) + db.otherNames.urls,
            configured: db.settings.baseURL)
        var matched: [String: Record] = [:]
        for number in writes.resources.indices
        where writes.isFromClient && writes.resources[number].tree["contained"] != nil {
            let resource: KeptResource = writes.resources[number]
            guard !resource.editsOnlyMeta(of: stored[resource.key]) else { continue }
            try writes.resources[number].numberContainedPatients()
        }
        for (number, resource) in writes.resources.enumerated()
        where LocalLinks.mayChange(resource) {
            do throws(FHIRFailure) {
                var published: [String: String] = [:]
                var changes = try links.changes(
                    to: resource, keeping: resource.isEdit ? stored[resource.key] : nil
                ) { if let url = publishedURL(of: $0) { published[$0] = url } }
                changes.references.merge(published) { own, _ in own }
                if writes.keepsAttachmentURLs { changes.urls = [:] }
                for (text, local) in changes.conditional {
                    let match = try await match(of: local, &matched, &writes)
                    changes.references[text] = String(decoding: match.key, as: UTF8.self)
                }
                changes.apply(to: &writes.resources[number])
            } catch {
                throw resource.located(error)
            }
        }
    }

    /// The national URL for a link to the registry's Patient on this server, which would otherwise name the patient only
    /// for readers who use the writer's host. nil for any other link, and for one under the configured URL.
    private func publishedURL(of link: String) -> String? {
        guard link.utf8.starts(with: "http".utf8),
            case .absolute(let root, "Patient", let id, _) = ReferenceTarget(link),
            NHSNumber.isValid(id), db.clusterLevel >= .six
        else { return nil }
        let prefix: String = root + "Patient"
        func isRegistry(beside base: String) -> Bool {
            db.services.patientURLs(beside: base).contains(prefix)
        }
        guard !isRegistry(beside: db.settings.baseURL ?? ""),
            ([requestBase] + db.otherNames.urls).contains(where: isRegistry)
        else { return nil }
        return db.services.patientURLs(beside: "").first.map { $0 + link.dropFirst(prefix.count) }
    }

    /// The one resource that a conditional reference matches before the writes. Adds the compare that it is unchanged.
    private func match(
        of reference: String, _ known: inout [String: Record], _ writes: inout WriteSet
    ) async throws(FHIRFailure) -> Record {
        if let record = known[reference] { return record }
        guard known.count < db.limits.conditionalReferencesMax else {
            throw FHIRFailure(
                .oversized, .tooCostly,
                "The request has more than \(db.limits.conditionalReferencesMax) conditional references. Split it"
            )
        }
        let target = try RequestTarget(reference)
        let type = target.path[0]
        var clues = PatientClues()
        clues.add(target.query, of: type)
        db.audit?.note(clues, isWrite: true)
        guard
            let match = try await Conditions(db, base: requestBase).target(
                type, criteria: target.query
            ).record
        else {
            throw FHIRFailure(
                .unmetCondition, .notFound,
                "A conditional reference matches no \(type). Create that resource first, or correct the criteria"
            )
        }
        guard !writes.deletions.contains(match.key) else {
            throw FHIRFailure(
                .invalidRequest, .conflict,
                "A conditional reference matches a \(type) that another entry deletes")
        }
        writes.observed += Precondition.version(match.modRevision).compares(match.key)
        known[reference] = match
        return match
    }
}

/// Finds the links that must be rewritten, without reading the base.
struct LocalLinks: Sendable {
    struct Changes {
        var references: [String: String] = [:]
        var urls: [String: String] = [:]
        var conditional: [(text: String, local: String)] = []

        func apply(to resource: inout KeptResource) {
            guard !references.isEmpty || !urls.isEmpty else { return }
            var json = JSONValue.object(resource.tree)
            ReferenceResolver.replace(references: references, urls: urls, in: &json)
            resource.tree = json.object ?? resource.tree
        }
    }

    /// The URLs of this base.
    let bases: [String]
    private let configured: String?

    init(bases: [String], configured: String?) {
        (self.bases, self.configured) = (bases, configured)
    }

    /// A quick test, which most resources fail.
    static func mayChange(_ resource: KeptResource) -> Bool {
        !holdsResources(resource) && resource.filing.references.mayHaveOtherLinks
    }

    /// The links in these two types lead to the resources that they hold.
    private static func holdsResources(_ resource: KeptResource) -> Bool {
        resource.type == "Bundle" || resource.type == "Parameters"
    }

    /// - Parameter old: a version whose links stay as they are.
    /// - Parameter visit: sees every other link.
    func changes(
        to resource: KeptResource, keeping old: JSONObject? = nil,
        visit: (String) -> Void = { _ in }
    ) throws(FHIRFailure) -> Changes {
        var changes = Changes()
        guard !Self.holdsResources(resource) else { return changes }
        let kept = Set(old.map { ReferenceResolver.links(in: .object($0)).map(\.text) } ?? [])
        for (text, isURL) in ReferenceResolver.links(in: .object(resource.tree))
        where !kept.contains(text) {
            visit(text)
            let base: String? = bases.first {
                text.utf8.starts(with: $0.utf8)
                    && text.utf8.dropFirst($0.utf8.count).first == UInt8(ascii: "/")
            }
            // Most links are relative and literal already.
            guard
                base != nil
                    || text.containsByte(where: {
                        $0 == UInt8(ascii: "?") || $0 == UInt8(ascii: ":")
                    })
            else { continue }
            let local = base.map { String(text.dropFirst($0.count + 1)) } ?? text
            switch ReferenceTarget(local) {
            case .relative(let type, _, _) where base != nil && isURL:
                // Under the configured base, the absolute form works everywhere.
                if RecordTypes.attachments.contains(type), base != configured {
                    changes.urls[text] = local
                }
            case .relative where base != nil: changes.references[text] = local
            case .conditional where !isURL: changes.conditional.append((text, local))
            case .opaque where !isURL && text.hasPrefix("urn:uuid:"):
                throw .unresolved(reference: text)
            default: break
            }
        }
        return changes
    }
}

extension KeptResource {
    /// - Throws: if a reference and its contained Patient disagree, as after the correction of only one of them.
    mutating func numberContainedPatients() throws(FHIRFailure) {
        guard let found = ContainedPatients(in: tree) else { return }
        if let link: String = found.contradicted {
            throw located(
                FHIRFailure(
                    .brokenRule, .businessRule,
                    "The reference to \(link.prefix(65)) has an NHS number that this contained Patient lacks. Correct or remove the reference's identifier"
                ))
        }
        if found.numbered != tree { tree = found.numbered }
    }
}

extension FHIRFailure {
    package static func unresolved(reference: String) -> FHIRFailure {
        FHIRFailure(
            .invalidRequest, .notFound,
            "No entry has the fullUrl and version of the reference \(reference.prefix(200)). "
                + "Send both resources in one transaction, or refer to a stored one as Type/id")
    }
}
