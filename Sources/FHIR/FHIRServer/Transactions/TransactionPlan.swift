import FHIRCore
import FHIRDatabase
import JSON
import RecordModel

/// What the writing entries of a transaction come to, once conditions have been resolved: records
/// to put and to delete, and what must still be true when they are.
struct TransactionPlan: Sendable {
    struct Step: Sendable {
        enum Action: Sendable {
            /// The resource as sent, references not yet resolved.
            case put(JSONValue)
            case delete
            /// A conditional create that found its resource.
            case keep(SealedRecord)
            /// A conditional delete that found none.
            case nothing
        }

        var entry: Int
        var fullURL: String?
        /// `BundleEntry.alias`.
        var alias: String?
        var type: String
        var id: String
        var method: FHIRRequest.Method
        var action: Action
        /// The resource of an update by id. It is written if the plan has no references to resolve.
        var asSent: KeptResource?
        /// `IgnoredParameters.warning`.
        var warning: String?
        /// `KeptResource.hasNewID`.
        var hasNewID = false
        /// `FHIRRequest.namesVersion`.
        var namesVersion = false
        var compares: [Compare] = []
        var guards: [WriteGuard] = []

        var identity: String { "\(type)/\(id)" }
        var writes: Bool {
            switch action {
            case .put, .delete: true
            case .keep, .nothing: false
            }
        }
    }

    var steps: [Step] = []
    var resolver = ReferenceResolver()

    /// A transaction touches each resource once, and names each by one fullUrl (FHIR R4 "RESTful
    /// API", transaction; "Bundle", bdl-7).
    ///
    /// Conditions were looked up in what was there before the transaction. So two that found nothing by
    /// the same criteria would both write, and a resource that one found may be deleted by another.
    func checkDistinct() throws(FHIRFailure) {
        var criteria: Set<Set<QueryItem>> = []
        var deleted: Set<String> = []
        for step in steps {
            if case .delete = step.action { deleted.insert(step.identity) }
            for query in step.guards where step.writes {
                guard criteria.insert(query.criteria).inserted else {
                    throw FHIRFailure(
                        400, .duplicate,
                        "another entry has the same criteria. Merge the two entries"
                    ).at(entry: step.entry)
                }
            }
        }
        for step in steps {
            guard case .keep = step.action, deleted.contains(step.identity) else { continue }
            throw FHIRFailure(
                400, .duplicate,
                "\(step.identity) matches this entry's criteria, but another entry deletes it"
            ).at(entry: step.entry)
        }
        var identities: Set<String> = []
        var fullURLs: Set<String> = []
        for step in steps {
            if step.writes && !identities.insert(step.identity).inserted {
                throw FHIRFailure(
                    400, .duplicate, "\(step.identity) is written by another entry too"
                ).at(entry: step.entry)
            }
            if let fullURL = step.fullURL, !fullURLs.insert(fullURL).inserted {
                throw FHIRFailure(400, .duplicate, "another entry has the same fullUrl")
                    .at(entry: step.entry)
            }
        }
    }

    /// The plan's writes, with the step that each result belongs to.
    func writes() throws(FHIRFailure) -> (writes: WriteSet, steps: [Step]) {
        var writes = WriteSet()
        var order: [Step] = []
        for step in steps {
            if step.writes {
                writes.compares += step.compares
            } else {
                writes.observed += step.compares
            }
            writes.guards += step.guards
            guard case .delete = step.action else { continue }
            writes.deletions.append(KeptResource.key(step.type, step.id))
            order.append(step)
        }
        for step in steps {
            guard case .put(var resource) = step.action else { continue }
            do throws(FHIRFailure) {
                // `resolveLinks` rejects a URN without an entry, as it does outside a transaction.
                let unresolved =
                    resolver.isEmpty
                    ? [] : resolver.resolve(&resource, fullURL: step.fullURL, ownAlias: step.alias)
                for reference in unresolved where !reference.hasPrefix("urn:uuid:") {
                    guard resolver.isAmbiguous(reference) else {
                        throw .unresolved(reference: reference)
                    }
                    throw FHIRFailure(
                        400, .multipleMatches,
                        "The reference \(reference.prefix(200)) could mean a created entry with that id, or another "
                            + "resource. Give the entry a urn:uuid: fullUrl, and remove its id")
                }
                var kept: KeptResource
                if resolver.isEmpty, let asSent = step.asSent {
                    kept = asSent
                } else {
                    kept = try KeptResource(
                        resource, type: step.type, id: step.id, method: step.method)
                }
                kept.entry = step.entry
                kept.hasNewID = step.hasNewID
                if step.namesVersion { kept.replaceLabels() }
                writes.resources.append(kept)
            } catch {
                throw error.at(entry: step.entry)
            }
            order.append(step)
        }
        return (writes, order)
    }
}
