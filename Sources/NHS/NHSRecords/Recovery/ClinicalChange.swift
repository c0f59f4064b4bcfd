import FHIRSearch
import FHIRValidation
import JSON

/// A change of a resource, in the words of a practice or pharmacy.
///
/// The text names no address, telephone number or organisation. It can therefore go to each of `organisations`, also
/// for a restricted patient.
package struct ClinicalChange: Codable, Equatable, Sendable {
    package struct Item: Codable, Equatable, Sendable {
        package var id: String
        package var status: String?
    }

    /// A fixed phrase, by which changes are counted.
    package var kind: String
    package var detail: String?
    /// Patient ids or NHS numbers.
    package var patients: [String] = []
    /// The ODS codes of the organisations that took part.
    package var organisations: [String] = []
    /// Whether it also concerns the patient's registered practice.
    package var concernsPractice = true
    /// Of a prescription: the ids of the Bundles with its order and with this step's message.
    package var order, message: String?
    package var items: [Item] = []

    /// - Parameter medicines: `medicines(inOrder:)` of `order`.
    package func text(medicines: [String: String] = [:]) -> String {
        let named: [String] = items.map { item in
            (medicines[item.id] ?? "item \(item.id)") + (item.status.map { " (\($0))" } ?? "")
        }
        let parts: [String?] = [kind, detail, named.isEmpty ? nil : named.joined(separator: "; ")]
        return parts.compactMap(\.self).joined(separator: ": ")
    }

    /// At least one. A version is nil if the resource was absent.
    ///
    /// - Parameter followsDeletion: the resource has existed before, as when a revert brings it back.
    package static func all(
        type: String, id: String, before: JSONObject?, after: JSONObject?, isExpunge: Bool = false,
        followsDeletion: Bool = false
    ) -> [ClinicalChange] {
        let creation: String = followsDeletion ? "recreated" : "created"
        let verb: String =
            isExpunge ? "erased" : after == nil ? "deleted" : before == nil ? creation : "changed"
        let subjects = Set([before, after].compactMap(\.self).flatMap { Filing($0).subjects })
        var change = ClinicalChange(kind: "\(type) \(verb)", patients: subjects.sorted())
        let resource = JSONValue.object(after ?? before ?? JSONObject())
        switch type {
        case "Patient":
            var kinds = before.flatMap { old in after.map { demographics(old, $0) } } ?? []
            if kinds.isEmpty { kinds = [("patient \(verb)", nil)] }
            return kinds.map { ClinicalChange(kind: $0, detail: $1, patients: [id]) }
        case "Task":
            if let early = EarlyCancellations(task: resource) {
                (change.kind, change.detail) = ("early cancellation \(verb)", early.id.text)
                change.organisations = Set(early.entries.map(\.step.organisation)).sorted()
                change.items = early.entries.map { Item(id: $0.step.subject ?? "") }
                change.concernsPractice = false
            }
            guard let prescription = Prescription(task: resource) else { break }
            return steps(
                of: prescription, since: before.flatMap { Prescription(task: .object($0)) }, verb)
        case "Consent" where id.hasPrefix("scr-"):
            let permission = try? SummaryPermission(consent: resource, of: String(id.dropFirst(4)))
            change.kind =
                after == nil || permission == nil
                ? "SCR permission \(verb)"
                : permission == .no ? "SCR opt-out" : "SCR permission set to Ask"
            // A first upload stores it, and the patient has not chosen it.
            if permission == .ask, after?["status"] == "proposed" {
                change.kind = "default SCR permission stored"
            }
        case "DocumentReference" where id.hasPrefix("scr-"):
            change.kind = after == nil ? "summary \(verb)" : "summary uploaded"
            change.detail = resource["masterIdentifier"]?["value"]?.string
        case "DocumentReference":
            guard let pointer = Pointer(stored: resource) else { break }
            (change.kind, change.detail) = ("pointer \(verb)", name(of: resource["type"]))
            // Its id shows where the patient is cared for.
            (change.organisations, change.concernsPractice) = ([pointer.custodian], false)
        case "AllergyIntolerance":
            let states = ["clinicalStatus", "verificationStatus"].map { resource[$0]?.firstCode }
            let words: [String] = ([name(of: resource["code"])] + states).compactMap(\.self)
            change.kind = "allergy \(verb == "created" ? "recorded" : verb)"
            change.detail = words.isEmpty ? nil : words.joined(separator: ", ")
        default: break
        }
        return [change]
    }

    /// The ODS code of a Patient's registered practice.
    package static func practice(of patient: JSONObject) -> String? {
        patient["generalPractitioner"]?.array?.first?["identifier"]?["value"]?.string
    }

    /// By item ID.
    package static func medicines(inOrder bundle: JSONValue) -> [String: String] {
        var names: [String: String] = [:]
        for request in bundle.items("entry").compactMap({ $0["resource"] }) {
            guard let id = EPSTerms.value(EPSTerms.itemNumber, of: request) else { continue }
            names[id.lowercased()] =
                name(of: request["medicationCodeableConcept"])
                ?? request["medicationReference"]?["display"]?.string
        }
        return names
    }

    private static func name(of concept: JSONValue?) -> String? {
        concept?["text"]?.string ?? concept?.items("coding").first?["display"]?.string
            ?? concept?.firstCode
    }

    private static func demographics(_ old: JSONObject, _ new: JSONObject) -> [(String, String?)] {
        var found: [(String, String?)] = []
        let labels = [old, new].map { Demographics.Confidentiality(restrictionOf: $0) }
        if labels[0] != labels[1] {
            found.append((labels[0] < labels[1] ? "restriction added" : "restriction eased", nil))
        }
        let isInvalid = [old, new].map { Demographics.Confidentiality($0) == .invalidated }
        if isInvalid[0] != isInvalid[1] {
            found.append((isInvalid[1] ? "record invalidated" : "invalidation removed", nil))
        }
        if PatientIdentity.isDead(old) != PatientIdentity.isDead(new) {
            let kind = PatientIdentity.isDead(new) ? "death recorded" : "death removed"
            found.append((kind, new["deceasedDateTime"]?.string))
        }
        if case let next = PatientIdentity.successor(of: new),
            next != PatientIdentity.successor(of: old)
        {
            found.append(
                (next == nil ? "merge undone" : "patient merged", next.map { "into \($0)" }))
        }
        if practice(of: old) != practice(of: new) {
            found.append(("registered practice changed", nil))
        }
        if PatientIdentity.nominatedPharmacy(of: old) != PatientIdentity.nominatedPharmacy(of: new)
        {
            found.append(("nominated pharmacy changed", nil))
        }
        let fields = ["name", "birthDate", "gender", "address", "telecom", "contact"].filter {
            old[$0] != new[$0]
        }
        if !fields.isEmpty { found.append(("patient changed", fields.joined(separator: ", "))) }
        return found
    }

    private static func steps(of new: Prescription, since old: Prescription?, _ verb: String)
        -> [ClinicalChange]
    {
        let whole = ClinicalChange(
            kind: "prescription \(verb)", detail: new.id.text, patients: [new.patient],
            organisations: [new.steps[0].organisation], concernsPractice: false,
            order: new.steps[0].request?.bundle, items: new.items.map { Item(id: $0.id) })
        // A prescription that is written back after its deletion repeats none of its steps.
        let isWrittenBack: Bool =
            verb == "recreated" && !new.steps.dropFirst().allSatisfy(\.isEarly)
        let earlier: [Prescription.Step] = isWrittenBack ? new.steps : old?.steps ?? []
        let known = Set(earlier.compactMap(\.request?.key))
        let changes: [ClinicalChange] = new.steps.compactMap { step in
            guard let request = step.request, !known.contains(request.key) else { return nil }
            var change = whole
            (change.kind, change.message) = (step.kind.phrase, request.bundle)
            if new.isRepeatDispensing { change.detail = "\(new.id.text), issue \(step.issue)" }
            let parties = [step.organisation, new.holder(of: step.issue)?.organisation]
            change.organisations = Set(whole.organisations + parties.compactMap(\.self)).sorted()
            if step.kind == .cancel {
                change.items = [Item(id: step.subject ?? "", status: step.outcome?.display)]
            } else if step.kind == .dispense || step.kind == .amend {
                change.items = zip(new.items, step.items).map {
                    Item(id: $0.id, status: $1.display)
                }
            }
            return change
        }
        guard changes.isEmpty else { return changes }
        var change = whole
        let holders = (1...new.issueCount).compactMap { new.holder(of: $0)?.organisation }
        change.organisations = Set(whole.organisations + holders).sorted()
        return [change]
    }
}

extension Prescription.Step.Kind {
    fileprivate var phrase: String {
        switch self {
        case .order: "prescription ordered"
        case .open: "prescription issue opened"
        case .cancel: "prescription item cancelled"
        case .release: "prescription released"
        case .download: "prescription downloaded again"
        case .dispense: "prescription dispensed"
        case .amend: "dispense notification amended"
        case .withdraw: "dispense notification withdrawn"
        case .claim: "prescription claimed"
        case .giveBack: "prescription returned"
        case .free: "prescription freed from its pharmacy"
        case .late: "supply reported after the prescription was freed"
        case .unmatched: "early cancellation not applied"
        }
    }
}
