import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Tells which changes forbid, use up, separate or erase something, so that a recovery must not undo them
/// (docs/reference/recovery.md). An ordinary deletion does not, or an attacker's would hold every record.
package enum Protection {
    package typealias Reasons = Set<RecoveryHold.Reason>

    /// The holds that stand in for one transaction of a FHIR base, in the order of their resources.
    package static func holds(
        of changes: [(before: RecordVersion?, after: RecordVersion)]
    ) -> [RecoveryHold] {
        var holds: [String: RecoveryHold] = [:]
        for (before, after) in changes {
            let found = reasons(key: after.key, before: before, after: after)
            guard !found.isEmpty, let key = ResourceKey(after.key) else { continue }
            func add(_ reasons: Reasons, on id: String, linked: String?, patient: String? = nil) {
                let name = "\(key.type)/\(id)"
                let source = reasons == [.mergeTarget] ? key.id : nil
                let place = "\(name) \(source ?? "")"
                var hold = holds[place] ?? RecoveryHold(on: name, for: after, reasons: [])
                hold.reasons.formUnion(reasons)
                if let linked { hold.linked.append(linked) }
                (hold.patient, hold.source) = (patient, source)
                holds[place] = hold
            }
            let written = content(of: after)
            let survivor = found.contains(.merge) ? written.flatMap(PatientIdentity.successor) : nil
            let subject = key.type == "Task" ? written?["for"] : written?["patient"]
            add(
                found, on: key.id, linked: survivor,
                patient: subject?["identifier"]?["value"]?.string)
            if let survivor, ResourceID.isValid(survivor) {
                add([.mergeTarget], on: survivor, linked: key.id)
            }
        }
        return holds.sorted { $0.key < $1.key }.map(\.value)
    }

    /// - Parameter before: the version that `after` replaced; nil if there was none, or it is not known.
    package static func reasons(key: Bytes, before: RecordVersion?, after: RecordVersion) -> Reasons
    {
        guard let name = ResourceKey(key) else { return [] }
        if after.isByRetention {
            // A backup without the Task's versions cannot show its supplies, and its order might be sent again.
            return name.type == "Task" && before == nil ? [.dispense] : []
        }
        if after.isExpunge { return [.erasure] }
        let new = content(of: after)
        // A value that is no resource is damage, which protects nothing.
        guard new != nil || after.content == nil else { return [] }
        lazy var old: JSONObject? = before.flatMap(content)
        var reasons: Reasons = []
        if let label = new.map(Demographics.Confidentiality.init(restrictionOf:)),
            label > .unrestricted, label > .init(restrictionOf: old ?? JSONObject())
        {
            reasons.insert(label == .restricted ? .restriction : .strictRestriction)
        }
        switch (name.type, new) {
        case ("Task", let new?): reasons.formUnion(ofPrescription(old, new))
        case ("Patient", let new?): reasons.formUnion(ofPatient(old ?? JSONObject(), new))
        case ("Consent", let new?) where isOptOut(new, id: name.id): reasons.insert(.optOut)
        case ("DocumentReference", _) where isPointer(old) && !isPointer(new),
            ("Subscription", _) where withdrawsSubscription(old, new):
            reasons.insert(.withdrawal)
        default: break
        }
        return reasons
    }

    /// Whether new content has one of a resource's held protections, and may therefore be stored. Those of a
    /// prescription, a withdrawal and an erasure admit none.
    package static func repeats(_ held: Reasons, _ content: JSONObject, as name: ResourceKey)
        -> Bool
    {
        if held == [.unmerge] { return PatientIdentity.successorLink(in: content) == nil }
        guard
            held.isSubset(of: [
                .optOut, .restriction, .strictRestriction, .death, .invalidation, .merge, .unmerge,
            ])
        else { return false }
        if held.contains(.optOut) { return isOptOut(content, id: name.id) }
        let label = Demographics.Confidentiality(restrictionOf: content)
        if held.restriction > .unrestricted, label >= held.restriction { return true }
        return !held.isDisjoint(with: ofPatient(JSONObject(), content))
    }

    /// A repeated opt-out counts too, because the earlier one may be an attacker's, which gets no hold.
    private static func isOptOut(_ consent: JSONObject, id: String) -> Bool {
        let number = String(id.suffix(10))
        return id == SummarySubject.resourceID(number)
            && (try? SummaryPermission(consent: .object(consent), of: number)) == .no
    }

    private static func content(of version: RecordVersion) -> JSONObject? {
        guard let key = ResourceKey(version.key), let record = version.content else { return nil }
        return Resource.parse(record.value, as: key, revision: version.modRevision)
    }

    private static func ofPrescription(_ old: JSONObject?, _ new: JSONObject) -> [RecoveryHold
        .Reason]
    {
        guard let steps = Prescription(task: .object(new))?.steps else {
            return EarlyCancellations(task: .object(new)) == nil ? [] : [.cancellation]
        }
        let known = old.flatMap { Prescription(task: .object($0)) }?.steps ?? []
        let shared = zip(known, steps).prefix { $0 == $1 }.count
        return steps.dropFirst(shared).compactMap { step in
            switch step.kind {
            case .release, .download: .release
            case .dispense, .amend, .late: .dispense
            case .claim: .claim
            case .cancel: .cancellation
            // The rest of an issue that it has ended may have been prescribed again.
            case .free: step.status.isWaiting ? nil : .cancellation
            case .order, .open, .giveBack, .withdraw, .unmatched: nil
            }
        }
    }

    private static func ofPatient(_ old: JSONObject, _ new: JSONObject) -> Reasons {
        var reasons: Reasons = []
        if PatientIdentity.isDead(new), !PatientIdentity.isDead(old) { reasons.insert(.death) }
        if let former = PatientIdentity.successor(of: old),
            former != PatientIdentity.successor(of: new)
        {
            reasons.insert(.unmerge)
        }
        if let link = PatientIdentity.successorLink(in: new),
            link != PatientIdentity.successorLink(in: old)
        {
            reasons.insert(PatientIdentity.target(of: link) == nil ? .invalidation : .merge)
        } else if Demographics.Confidentiality(new) == .invalidated,
            Demographics.Confidentiality(old) != .invalidated
        {
            reasons.insert(.invalidation)
        }
        return reasons
    }

    private static func isPointer(_ document: JSONObject?) -> Bool {
        document.map { $0["status"] == "current" && Pointer(stored: .object($0)) != nil } ?? false
    }

    /// Other criteria or another endpoint withdraw the earlier ones.
    private static func withdrawsSubscription(_ old: JSONObject?, _ new: JSONObject?) -> Bool {
        guard let old, old["status"] != "off" else { return false }
        guard let new, new["status"] != "off" else { return true }
        return new["criteria"] != old["criteria"] || new["_criteria"] != old["_criteria"]
            || new["channel"]?["endpoint"] != old["channel"]?["endpoint"]
    }
}

extension ServiceError {
    package static func held(_ subject: String, for reasons: Protection.Reasons) -> ServiceError {
        ServiceError(.held, reasons.explanation(for: subject))
    }
}
