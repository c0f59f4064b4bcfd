import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON

/// A change of a service's record in an untrusted archive. Each check throws unless the service could have made it.
package struct ArchivedChange {
    private let id: String
    private let before, after: JSONValue?

    package init(id: String, before: JSONValue?, after: JSONValue?) {
        (self.id, self.before, self.after) = (id, before, after)
    }

    package static func require(_ condition: Bool, _ otherwise: String) throws(ServiceError) {
        guard condition else { throw ServiceError(.invalidValue, otherwise) }
    }

    package func keepsAll(but changing: [String]) -> Bool { matches(before, but: changing) }

    /// Applies the archived message to the stored prescription again, and compares the result.
    ///
    /// - Parameter bundle: finds a Bundle that the same transaction creates.
    package func checkPrescription(zone: LocalZone, bundle: (String) -> JSONValue?)
        throws(ServiceError)
    {
        var expected = before.flatMap(Prescription.init(task:))
        let early = before.flatMap(EarlyCancellations.init(task:))
        if let new = EarlyCancellations(task: try content()), let last = new.entries.last,
            before == nil || early != nil
        {
            var kept = early ?? EarlyCancellations(id: new.id)
            let (message, request) = try Self.message(of: last.step, zone, bundle)
            try kept.keep(.init(message, request: request, time: last.step.time))
            return try Self.require(
                message.prescription == new.id && matches(kept.task, but: ["id", "meta"]),
                "Its cancellations do not follow from the stored ones and the message")
        }
        guard let new = Prescription(task: try content()),
            (expected == nil && early == nil) == (before == nil)
        else {
            throw ServiceError(.invalidValue, "It is not a prescription")
        }
        let known: Int = expected?.steps.count ?? 0
        if let step = new.steps.dropFirst(known).first {
            let received = try Self.received(step, of: new, zone, bundle)
            if expected == nil, case .order(let order) = received.message.content {
                expected = Prescription(order, id: new.id, received)
                expected?.followsNomination = new.followsNomination
                if !new.isUrgent { expected?.isUrgent = false }
                if let early { Self.apply(early, to: &expected, as: new) }
            } else {
                try expected?.apply(received)
                expected?.withhold(step.items.indices.filter { step.items[$0] == .expired })
            }
            // The archive does not show the settings or PDS at the time. Only a confirmation allows more, so it needs a review.
            for index in new.steps.indices.dropFirst(max(1, known))
            where new.steps[index].cause != nil && index < expected?.steps.count ?? 0 {
                expected?.steps[index].reason = new.steps[index].reason
            }
        } else if expected?.followsNomination == true {
            expected?.nominated = new.nominated
        }
        // A first schedule only delays nominated downloads.
        if expected?.schedule == nil { expected?.schedule = new.schedule }
        try Self.require(
            matches(expected?.task, but: ["id", "meta"]),
            "Its steps do not follow from the stored prescription and the message")
    }

    /// An administrator's merge, change of number or removal of a restriction needs a review.
    ///
    /// - Parameter time: of the write, in microseconds since 1970.
    package func checkPatient(at time: Int64) throws(ServiceError) {
        guard NHSNumber.isValid(id) else { return }
        let new = try content()
        func numbers(_ patient: JSONValue?) -> Set<String?> {
            let own = patient?.items("identifier").filter {
                $0["system"]?.string == NHSNumber.system
            }
            return Set((own ?? []).map { $0["value"]?.string } + [id])
        }
        try Self.require(
            numbers(new) == numbers(before) && new.items("link") == before?.items("link") ?? [],
            "PDS's API cannot change a patient's NHS numbers or links")
        guard let before, let old = before.object, let tree = new.object else { return }
        typealias Label = Demographics.Confidentiality
        try Self.require(
            Label(tree) >= Label(old) && Label(restrictionOf: tree) >= Label(restrictionOf: old)
                && (PatientIdentity.isDead(tree) || !PatientIdentity.isDead(old)),
            "PDS's API cannot remove a restriction, an invalidation or a death")
        _ = try FieldRules(before: before, after: new, context: UpdateContext(now: time) { "" })
            .changes()
    }

    /// - Parameter consent: the patient's stored one.
    package func checkSummary(under consent: JSONValue?) throws(ServiceError) {
        let new = try content()
        let summary = try Summary(
            submitted: SummaryDocument(stored: new, of: number).summary().bundle)
        let expected = SummaryDocument.resource(for: summary, date: new["date"]?.string ?? "")
        try Self.require(
            matches(expected, but: ["meta", "relatesTo"]), "The SCR stores no such summary")
        let merged: [String] = new.items("relatesTo").compactMap {
            $0["target"]?["identifier"]?["value"]?.string?.split(separator: "/").last.map(
                String.init)
        }
        try summary.admit(
            latest: merged.contains(where: summary.replaces)
                ? nil : before?["masterIdentifier"]?["value"]?.string,
            merged: merged, permission: try SummaryPermission(consent: consent, of: number),
            isDuplicate: false)
    }

    package func checkPermission() throws(ServiceError) {
        let new = try content()
        let expected = try SummaryPermission(consent: new, of: number)
            .consent(of: number, date: new["dateTime"]?.string)
        try Self.require(
            matches(expected, but: ["meta", "extension"]), "The SCR stores no such permission")
    }

    package func checkAlert() throws(ServiceError) {
        try Self.require(before == nil, "The SCR never changes an alert")
        _ = try PrivacyAlert(submitted: try content())
    }

    /// Passes a DocumentReference that is not a pointer, and was none.
    package func checkPointer() throws(ServiceError) {
        guard let after else { return }
        let (old, new) = (before.flatMap(Pointer.init(stored:)), Pointer(stored: after))
        guard old != nil || new != nil else { return }
        try Self.require(
            new != nil && (old != nil || before == nil),
            "The NRL cannot turn a pointer into another document, or the reverse")
        let sent = try Pointer(submitted: after.with("meta", nil))
        if let old { _ = try sent.replacing(old) }
    }

    private var number: String { String(id.dropFirst(SummarySubject.resourceID("").count)) }

    private func content() throws(ServiceError) -> JSONValue {
        guard let after else { throw ServiceError(.invalidValue, "Its service never deletes it") }
        return after
    }

    private func matches(_ expected: JSONValue?, but ignored: [String]) -> Bool {
        func rest(_ resource: JSONValue) -> JSONValue {
            ignored.reduce(resource) { $0.with($1, nil) }
        }
        return after.map(rest)?.isEquivalent(to: expected.map(rest)) == true
    }

    /// The archive shows neither PDS's merges nor `eps-refuse` at the time, so the steps' own account of them is taken.
    private static func apply(
        _ early: EarlyCancellations, to expected: inout Prescription?, as new: Prescription
    ) {
        let mismatches: [EarlyCancellations.Mismatch?] = new.steps.dropFirst().map {
            $0.kind == .unmatched ? $0.reason.flatMap(EarlyCancellations.Mismatch.init) : nil
        }
        let merged: [String] = zip(early.entries, mismatches).filter { $1 != .patient }.map(
            \.0.patient)
        expected?.apply(
            early, identity: PatientIdentity(ids: [new.patient] + merged),
            refusesForeign: mismatches.contains(.foreign))
    }

    private static func message(
        of step: Prescription.Step, _ zone: LocalZone, _ bundle: (String) -> JSONValue?
    ) throws(ServiceError) -> (PrescriptionMessage, Prescription.Request) {
        guard let request = step.request, let kept = bundle(request.bundle) else {
            throw ServiceError(.invalidValue, "Its new step has no message")
        }
        let endpoint: PrescriptionMessage.Endpoint =
            switch step.kind {
            case .order, .open, .cancel, .unmatched: .prescribe
            case .release, .download: .release
            case .dispense, .amend, .late: .dispense
            case .giveBack, .withdraw: .task
            case .claim: .claim
            case .free: .free
            }
        let body: JSONValue? =
            kept["type"] == "collection" ? kept.items("entry").first?["resource"] : kept
        return (try PrescriptionMessage.read(body ?? .null, at: endpoint, zone: zone), request)
    }

    /// The archive does not show what PDS said at the time, so the step's own account of that is taken.
    private static func received(
        _ step: Prescription.Step, of prescription: Prescription, _ zone: LocalZone,
        _ bundle: (String) -> JSONValue?
    ) throws(ServiceError) -> Prescription.Received {
        let (message, request) = try message(of: step, zone, bundle)
        try require(
            message.prescription.map { $0 == prescription.id }
                ?? (message.organisation == prescription.nominated),
            "Its message is about another prescription")
        var identity = PatientIdentity(
            ids: [prescription.patient, message.patient].compactMap(\.self))
        let suspension = step.reason.flatMap(Prescription.Suspension.init(rawValue:))
        (identity.isDead, identity.isInvalidated) = (
            suspension == .deceased, suspension == .invalidated
        )
        return Prescription.Received(message, request: request, time: step.time, identity: identity)
    }
}
