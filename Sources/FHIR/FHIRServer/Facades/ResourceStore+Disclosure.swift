import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import RecordModel

/// The content of a resource whose read has been noted for the audit log. The people in it are redacted.
package struct ScreenedResource {
    fileprivate let resource: Resource
    fileprivate let profile: Redaction.Profile
    /// The restriction that applies to this caller.
    package let restriction: Demographics.Confidentiality

    package var id: String { resource.key.id }
    package var version: Revision { resource.record.modRevision }

    /// Without `meta.versionId` and `meta.lastUpdated`.
    package var json: JSONValue {
        Redaction.people(in: .object(resource.tree), restriction, as: profile)
    }

    /// With them.
    package var rendered: JSONValue {
        Redaction.people(in: resource.rendered, restriction, as: profile)
    }
}

/// The way from a sealed resource to a response (docs/decisions/0039-nhs-apis.md).
///
/// `render` gets redacted content, so it cannot copy an address to a place where the redactor would not look. Its result
/// is redacted too, because it may have decoded an attachment, and because a profile can hide more than people.
extension ResourceStore {
    /// - Parameters:
    ///   - patient: the one whom the resource is about.
    ///   - floor: a restriction that applies whatever the patient's records and the caller's rights are.
    package func disclose(
        _ source: SealedResource, about patient: borrowing ResolvedPatient,
        as profile: Redaction.Profile = .standard,
        atLeast floor: Demographics.Confidentiality = .unrestricted,
        render: (ScreenedResource) -> JSONValue
    ) -> JSONValue {
        let level: Demographics.Confidentiality = max(
            floor, restriction(of: patient, under: profile), Self.label(of: source, beside: patient)
        )
        let body: JSONValue = Redaction.apply(
            to: render(open(source, level, profile)), level, as: profile)
        return source.awaitsReview ? Self.taggedForReview(body) : body
    }

    /// - Parameter body: a resource, or entries of a Bundle whose first stands for the source.
    private static func taggedForReview(_ body: JSONValue) -> JSONValue {
        if let tree = body.object {
            return .object(RecoveryHold.tagging(tree, with: [.mergeWrite]))
        }
        guard let entries = body.array, var first = entries.first?.object else { return body }
        first["resource"] = first["resource"].map(taggedForReview)
        return .array([.object(first)] + entries.dropFirst())
    }

    /// The same for a response that is made from any number of one patient's resources.
    ///
    /// - Parameter render: also gets the restriction that applies to this caller.
    package func disclose(
        all sources: [SealedResource], about patient: ResolvedPatient,
        as profile: Redaction.Profile = .standard,
        render: ([ScreenedResource], Demographics.Confidentiality) async throws -> JSONValue
    ) async rethrows -> JSONValue {
        let level: Demographics.Confidentiality = sources.reduce(
            restriction(of: patient, under: profile)
        ) { max($0, Self.label(of: $1, beside: patient)) }
        if sources.contains(where: \.awaitsReview) { warnOfReview() }
        let body: JSONValue = try await render(sources.map { open($0, level, profile) }, level)
        return Redaction.apply(to: body, level, as: profile)
    }

    /// The stored text of an unrestricted patient's current Patient, for a response that copies parts of it.
    ///
    /// - Returns: nil for any other resource, and if the text is not indexed. Use `disclose` then.
    package func discloseText(of source: SealedResource, about patient: borrowing ResolvedPatient)
        -> CompactJSON?
    {
        guard let text = source.unscreened.index, patient.identity?.restriction == .unrestricted,
            patient.identity?.current == source.id, !source.awaitsReview
        else { return nil }
        service.audit?.noteRead(source.unscreened)
        return text
    }

    /// A Subscription is about no patient.
    package func disclose(_ subscription: FacadeSubscription) -> JSONObject {
        service.audit?.noteRead(subscription.resource.unscreened)
        return subscription.resource.unscreened.tree
    }

    /// Audits a read whose response has none of the resource's content, but shows that it exists or what state it is in.
    /// The lookups below the handlers call it.
    package func cite(_ source: SealedResource) { service.audit?.noteRead(source.unscreened) }

    package func cite(_ record: Record) { service.audit?.noteRead(record) }

    /// Whether the caller may get details from outside the patient's records that could locate the patient, such as the
    /// address of an organisation that serves them.
    package func mayLocate(_ patient: ResolvedPatient) -> Bool {
        restriction(of: patient, under: .standard) == .unrestricted
    }

    /// As `mayLocate`, but a caller who needs the details to prevent harm gets them without the right. That is audited as
    /// an override of the restriction.
    package func discloseLocation(
        of patient: ResolvedPatient, from source: SealedResource, isNeeded: Bool
    ) -> Bool {
        if mayLocate(patient) { return true }
        guard isNeeded else { return false }
        cite(source)
        service.audit?.noteRestrictionOverride()
        return true
    }

    private func open(
        _ source: SealedResource, _ level: Demographics.Confidentiality,
        _ profile: Redaction.Profile
    ) -> ScreenedResource {
        service.audit?.noteRead(source.unscreened)
        return ScreenedResource(resource: source.unscreened, profile: profile, restriction: level)
    }

    private func restriction(
        of patient: borrowing ResolvedPatient, under profile: Redaction.Profile
    )
        -> Demographics.Confidentiality
    {
        guard patient.isKnown else { return .veryRestricted }
        guard let level = patient.identity?.restriction, level != .unrestricted else {
            return .unrestricted
        }
        return profile.isOverridable
            ? caller.restriction(of: patient.identity) ?? .unrestricted : level
    }

    /// The label of a resource that describes somebody other than the patient, such as a relative.
    private static func label(of source: SealedResource, beside patient: borrowing ResolvedPatient)
        -> Demographics.Confidentiality
    {
        let type: String = source.unscreened.key.type
        if type == "Patient", patient.identity?.ids.contains(source.id) == true {
            return .unrestricted
        }
        return Filing.personTypes.contains(type)
            ? .init(restrictionOf: source.unscreened.tree) : .unrestricted
    }
}
