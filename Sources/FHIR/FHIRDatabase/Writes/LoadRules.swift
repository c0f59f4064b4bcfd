import FHIRCore
import FHIRPath
import FHIRProfiles
import FHIRSchema
import FHIRSearch
import FHIRTerminology
import FHIRValidation
import JSON
import Primitives
import RecordModel
import WireProtocol

/// The checks of `Commit` that one resource decides, for a first load into an empty base. A resource that needs stored
/// state or side records is refused.
package struct LoadRules: Sendable {
    package struct Warning: Hashable, Sendable {
        package let text: String

        static let invalid = Warning(
            text: "the resource is invalid, and is loaded because of --fhir-validation warn")
        static let profile = Warning(
            text:
                "a new base has only R4's profiles, so meta.profile was not checked; see `spinectl fhir validate --package`"
        )
        static let versionedLink = Warning(
            text:
                "a load gives new version ids, so links to the source's versions will be wrong; `spinectl fhir migrate` rewrites them"
        )
        static let absoluteLink = Warning(
            text:
                "an absolute link has this base's name, but is stored as a link to another server; if it means this base, make it relative or set fhir-base-url"
        )
    }

    /// The resource has conditional references, which need the rest of the input.
    package struct Unresolved: Error {
        package let links: [IdentifierLink]
    }

    package typealias PatientWarnings = @Sendable (_ id: String, JSONObject) -> [String]

    private let mode: ValidationMode
    private let mount: String
    private let links: LocalLinks
    private let now: Int64
    private let level: ClusterLevel
    private let profiles = ProfileCache()
    private let index: IndexDefinition
    private let refused: [RecordOwner]
    private let patientWarnings: PatientWarnings

    /// - Parameter refused: the services whose records need side records. A refusal names the first that claims one.
    package init(
        _ member: Spine_V1_LoadRules, base: String, level: ClusterLevel, terms: ServiceTerms,
        refusing refused: [RecordOwner],
        patientWarnings: @escaping PatientWarnings
    ) {
        (self.refused, self.patientWarnings) = (refused, patientWarnings)
        index = IndexDefinition(terms)
        mode = ValidationMode(rawValue: member.validation) ?? .strict
        let url = member.baseURL.isEmpty ? nil : "\(FHIRBase.root(of: member.baseURL))/\(base)"
        let atMembers: [String] = member.origins.map { "\($0)/\(base)" }
        links = LocalLinks(bases: (url.map { [$0] } ?? []) + atMembers, configured: url)
        (mount, now, self.level) = (base, Int64(clamping: member.microseconds), level)
    }

    /// The record that a PUT would store.
    ///
    /// - Parameter resolved: `Type/id` by the text of a conditional reference.
    /// - Throws: `FHIRFailure` or `Unresolved`.
    package func record(
        of sent: JSONValue, type: String, id: String, resolved: [String: String],
        warn: (Warning) -> Void
    ) throws -> (put: PutRequest, filing: Filing) {
        var resource = try KeptResource(sent, type: type, id: id, method: .put)
        try refuseSpecial(resource)
        if ContentSurvey(resource.tree).hasStandIn,
            DocumentMarker.elements(in: sent).contains(where: {
                DocumentMarker.standsIn($0, under: links.bases + ["/" + mount])
            })
        {
            throw DocumentRule.foreignMarker
        }
        try resource.checkWhole(replacing: nil)
        if let failure = resource.mistypedLabel { throw failure }
        var changes = try links.changes(to: resource) { text in
            if ReferenceResolver.unversioned(text) != text { warn(.versionedLink) }
            if text.hasPrefix("http"), text.contains("/\(mount)/"),
                !links.bases.contains(where: text.hasPrefix)
            {
                warn(.absoluteLink)
            }
        }
        let open = changes.conditional.filter { resolved[$0.text] == nil }
        guard open.isEmpty else { throw Unresolved(links: try open.map(Self.link)) }
        changes.references.merge(resolved) { $1 }
        changes.apply(to: &resource)
        try resource.numberContainedPatients()
        if mode != .off { try validate(.object(resource.tree), warn) }
        if type == "Patient" {
            for text in patientWarnings(id, resource.tree) { warn(Warning(text: text)) }
        }
        let (put, bytesMax) = (resource.put(at: level), RecordLimits().valueBytesMax)
        guard put.terms.reduce(put.value.count, { $0 + $1.name.count + $1.value.count }) <= bytesMax
        else { throw Self.refusal("a resource of more than \(bytesMax >> 20) MiB") }
        // R4's parameters cannot take a shorter resource to the limits.
        if put.value.count > 32 << 10 {
            _ = try index.terms(ofWritten: resource.tree, key: put.key, resource.filing)
        }
        return (put, resource.filing)
    }

    private static func link(_ text: String, _ local: String) throws -> IdentifierLink {
        let target = try RequestTarget(local)
        for item in target.query { try Conditions.checkNotBlank(item) }
        guard target.query.count == 1, target.query[0].name == "identifier",
            let type = Schema.r4.resourceType(named: target.path[0]),
            Schema.r4.searchParameter(code: "identifier", of: type) != nil,
            let link = IdentifierLink(text, type: type.name, token: target.query[0].value)
        else { throw refusal("a conditional reference by other criteria than one identifier") }
        return link
    }

    private func refuseSpecial(_ resource: KeptResource) throws {
        switch resource.type {
        case "Patient", "Bundle": return
        case "SearchParameter":
            if let problem = Parameter.problem(withDefinition: .object(resource.tree)) {
                throw FHIRFailure(
                    .brokenRule, .invalid, "The SearchParameter cannot be active: \(problem)")
            }
            if UniqueParameter.added(by: [resource.tree], to: []).isEmpty { return }
            throw Self.refusal("a unique parameter")
        case BaseRules.guideType where !BaseRules(askedBy: resource).all.isEmpty:
            throw Self.refusal("an active ImplementationGuide with rules")
        case let type where PartitionLayout.isInFirst(type): throw Self.refusal("a \(type)")
        default:
            for owner in refused where owner.claims(resource.type, resource.id, resource.tree) {
                throw Self.refusal("a record of \(owner.name)")
            }
        }
    }

    private func validate(_ resource: JSONValue, _ warn: (Warning) -> Void) throws {
        let budget = ValidationBudget()
        var issues = Validation.validator.validate(resource, warnings: false, budget: budget).issues
        if Validation.claimsProfile(resource) {
            var validator = ProfileValidator(source: InMemoryDefinitions(), cache: profiles)
            validator.now = Temporal(microsecondsSinceEpoch: now, offsetMinutes: 0)
            issues += try validator.validate(resource, budget: budget).issues
            if issues.contains(where: \.isAboutClaimedProfile) { warn(.profile) }
        }
        guard let first = issues.first(where: { $0.severity == .error }) else { return }
        guard mode == .strict else { return warn(.invalid) }
        throw FHIRFailure(.brokenRule, .invalid, "\(first.location): \(first.message)")
    }

    private static func refusal(_ subject: String) -> FHIRFailure {
        FHIRFailure(
            .brokenRule, .notSupported,
            "a load cannot take \(subject); use `spinectl fhir import` for it afterwards")
    }
}
