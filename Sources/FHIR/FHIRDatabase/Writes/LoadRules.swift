import FHIRCore
import FHIRPath
import FHIRProfiles
import FHIRSearch
import FHIRTerminology
import FHIRValidation
import JSON
import NHSRecords
import Primitives
import RecordModel
import WireProtocol

/// The checks of `Commit` that one resource decides, for a first load into an empty base. A resource that needs stored
/// state or side records is refused.
package struct LoadRules: Sendable {
    package enum Warning: String, Sendable {
        case invalid = "the resource is invalid, and is loaded because of --fhir-validation warn"
        case profile =
            "a new base has only R4's profiles, so meta.profile was not checked; see `spinectl fhir validate --package`"
        case versionedLink =
            "a load gives new version ids, so links to the source's versions will be wrong; `spinectl fhir migrate` rewrites them"
        case organisations =
            "a load does not check ODS codes, so unknown or closed practices and pharmacies are accepted; `spinectl fhir import` into PDS's base reports them"
        case checkDigit =
            "the Patient's id has ten digits but is not a valid NHS number, so PDS cannot serve it"
        case secondNumber =
            "the Patient's id and its identifier are different NHS numbers; PDS finds it by its id"
        case absoluteLink =
            "an absolute link has this base's name, but is stored as a link to another server; if it means this base, make it relative or set fhir-base-url"
    }

    private let mode: ValidationMode
    private let mount: String
    private let links: LocalLinks
    private let now: Int64
    private let profiles = ProfileCache()

    package init(_ member: Spine_V1_LoadRules, base: String) {
        mode = ValidationMode(rawValue: member.validation) ?? .strict
        let url = member.baseURL.isEmpty ? nil : "\(FHIRBase.root(of: member.baseURL))/\(base)"
        let atMembers: [String] = member.origins.map { "\($0)/\(base)" }
        links = LocalLinks(bases: (url.map { [$0] } ?? []) + atMembers, configured: url)
        (mount, now) = (base, Int64(clamping: member.microseconds))
    }

    /// The record that a PUT would store.
    ///
    /// - Throws: `FHIRFailure`.
    package func record(of sent: JSONValue, type: String, id: String, warn: (Warning) -> Void)
        throws -> (put: PutRequest, filing: Filing)
    {
        var resource = try KeptResource(sent, type: type, id: id, method: .put)
        try refuseSpecial(resource)
        try resource.checkWhole(replacing: nil)
        if let failure = resource.mistypedLabel { throw failure }
        let changes = try links.changes(to: resource) { text in
            if ReferenceResolver.unversioned(text) != text { warn(.versionedLink) }
            if text.hasPrefix("http"), text.contains("/\(mount)/"),
                !links.bases.contains(where: text.hasPrefix)
            {
                warn(.absoluteLink)
            }
        }
        guard changes.conditional.isEmpty else { throw Self.refusal("a conditional reference") }
        changes.apply(to: &resource)
        if mode != .off { try validate(.object(resource.tree), warn) }
        if type == "Patient" { Self.checkForPDS(resource.tree, id: id, warn) }
        let (put, bytesMax) = (resource.put, RecordLimits().valueBytesMax)
        guard put.terms.reduce(put.value.count, { $0 + $1.name.count + $1.value.count }) <= bytesMax
        else { throw Self.refusal("a resource of more than \(bytesMax >> 20) MiB") }
        return (put, resource.filing)
    }

    /// Only warnings, because the base may never become PDS's.
    private static func checkForPDS(_ patient: JSONObject, id: String, _ warn: (Warning) -> Void) {
        guard NHSNumber.isValid(id) else {
            if id.utf8.count == 10, id.isDigits { warn(.checkDigit) }
            return
        }
        if !OrganisationUse.all(inPatient: .object(patient), replacing: nil).isEmpty {
            warn(.organisations)
        }
        if PatientIdentity.successorLink(in: patient) == nil,
            !PatientRecords.presentNumbers(besideIDOf: patient).isEmpty
        {
            warn(.secondNumber)
        }
    }

    private func refuseSpecial(_ resource: KeptResource) throws {
        switch resource.type {
        case "Patient", "Bundle": return
        case "SearchParameter":
            if let problem = Parameter.problem(withDefinition: .object(resource.tree)) {
                throw FHIRFailure(422, .invalid, "The SearchParameter cannot be active: \(problem)")
            }
            if UniqueParameter.added(by: [resource.tree], to: []).isEmpty { return }
            throw Self.refusal("a unique parameter")
        case let type where PartitionLayout.isInFirst(type): throw Self.refusal("a \(type)")
        case "DocumentReference" where Pointer(stored: .object(resource.tree)) != nil:
            throw Self.refusal("a record of \(NHSService.nrl.rawValue)")
        default:
            let name = "\(resource.type)/\(resource.id)"
            for service in [NHSService.eps, .scr]
            where service.prefixes.contains(where: name.hasPrefix) {
                throw Self.refusal("a record of \(service.rawValue)")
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
        throw FHIRFailure(422, .invalid, "\(first.location): \(first.message)")
    }

    private static func refusal(_ subject: String) -> FHIRFailure {
        FHIRFailure(
            422, .notSupported,
            "a load cannot take \(subject); use `spinectl fhir import` for it afterwards")
    }
}
