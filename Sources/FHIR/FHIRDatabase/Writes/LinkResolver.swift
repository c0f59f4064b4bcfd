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
        let bases = db.settings.localBases(requestBase) + db.settings.memberBases
        let prefixes = bases.map { Bytes("\($0)/".utf8) }
        var matched: [String: Record] = [:]
        // The links in these two types lead to the resources that they hold.
        for (number, resource) in writes.resources.enumerated()
        where resource.type != "Bundle" && resource.type != "Parameters" {
            var json = JSONValue.object(resource.tree)
            let old = resource.isEdit ? stored[resource.key] : nil
            let kept = Set(old.map { ReferenceResolver.links(in: .object($0)).map(\.text) } ?? [])
            var (references, urls) = ([String: String](), [String: String]())
            do throws(FHIRFailure) {
                for (text, isURL) in ReferenceResolver.links(in: json) where !kept.contains(text) {
                    let base = prefixes.firstIndex { text.utf8.starts(with: $0) }.map { bases[$0] }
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
                        if RecordTypes.attachments.contains(type), base != db.settings.baseURL,
                            !writes.keepsAttachmentURLs
                        {
                            urls[text] = local
                        }
                    case .relative where base != nil: references[text] = local
                    case .conditional where !isURL:
                        let match = try await match(of: local, &matched, &writes)
                        references[text] = String(decoding: match.key, as: UTF8.self)
                    case .opaque where !isURL && text.hasPrefix("urn:uuid:"):
                        throw .unresolved(reference: text)
                    default: break
                    }
                }
            } catch {
                throw resource.located(error)
            }
            guard !references.isEmpty || !urls.isEmpty else { continue }
            ReferenceResolver.replace(references: references, urls: urls, in: &json)
            writes.resources[number].tree = json.object ?? resource.tree
        }
    }

    /// The one resource that a conditional reference matches before the writes. Adds the compare that it is unchanged.
    private func match(
        of reference: String, _ known: inout [String: Record], _ writes: inout WriteSet
    ) async throws(FHIRFailure) -> Record {
        if let record = known[reference] { return record }
        guard known.count < db.limits.conditionalReferencesMax else {
            throw FHIRFailure(
                413, .tooCostly,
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
                412, .notFound,
                "A conditional reference matches no \(type). Create that resource first, or correct the criteria"
            )
        }
        guard !writes.deletions.contains(match.key) else {
            throw FHIRFailure(
                400, .conflict,
                "A conditional reference matches a \(type) that another entry deletes")
        }
        writes.observed += Precondition.version(match.modRevision).compares(match.key)
        known[reference] = match
        return match
    }
}

extension FHIRFailure {
    package static func unresolved(reference: String) -> FHIRFailure {
        FHIRFailure(
            400, .notFound,
            "No entry has the fullUrl and version of the reference \(reference.prefix(200)). "
                + "Send both resources in one transaction, or refer to a stored one as Type/id")
    }
}
