import FHIRSearch
import FHIRValidation
import JSON

/// The cancellations that have overtaken their order (docs/reference/eps.md).
///
/// As at the national service, they are stored under the prescription's own key. One compare-and-swap therefore decides
/// their race with the order, and an ordinary order needs no further read.
package struct EarlyCancellations: Equatable, Sendable {
    package static let countMax = 16

    package struct Entry: Equatable, Sendable {
        package var patient: String
        package var step: Prescription.Step
    }

    /// The `reason` of an `unmatched` step.
    enum Mismatch: String {
        case patient, item, foreign
        /// An earlier entry has cancelled the item.
        case repeated
    }

    private static let patientURL = "urn:spine:eps:patient"
    private static let code: JSONValue = [
        "coding": [["system": "urn:spine:eps", "code": "early-cancellation"]]
    ]

    package let id: PrescriptionID
    package private(set) var entries: [Entry] = []

    package init(id: PrescriptionID) { self.id = id }

    /// - Returns: false if it repeats an entry, and so changes nothing.
    @discardableResult
    package mutating func keep(_ received: Prescription.Received) throws(ServiceError) -> Bool {
        guard case .cancel(let item, let reason) = received.message.content,
            let patient = received.message.patient
        else { throw ServiceError(.invalidValue, "The message is not a cancellation") }
        var step = received.step(
            .cancel, .init(number: 1, status: .cancelled, items: [.cancelled]), subject: item)
        step.reason = reason
        for entry in entries {
            if entry.step.request?.key == received.request.key,
                entry.step.request?.digest != received.request.digest
            {
                throw .reusedRequestID
            }
            if entry.patient == patient, entry.step.subject == item,
                entry.step.organisation == step.organisation
            {
                return false
            }
        }
        guard entries.count < Self.countMax else {
            throw ServiceError(
                .failureToProcess,
                "There is no prescription \(id.text), and \(Self.countMax) cancellations are waiting for it, which is the limit. This one is not kept: send it again after the order"
            )
        }
        entries.append(Entry(patient: patient, step: step))
        return true
    }

    /// Takes forged ones out from under the honest ones that followed them; nil if that leaves all or none.
    ///
    /// - Parameter requests: the `Request.key` of each.
    package func removing(_ requests: Set<String>) -> EarlyCancellations? {
        var rest = self
        rest.entries.removeAll { requests.contains($0.step.request?.key ?? "") }
        return rest.entries.isEmpty || rest == self ? nil : rest
    }

    /// The time from which its retention counts; nil during the twelve months for which an order can be valid.
    package func finishTime(at now: Int64) -> Int64? {
        guard let last = entries.last?.step.time else { return nil }
        return now - last >= 366 * Prescription.day ? last : nil
    }

    package var task: JSONValue {
        let patient = EPSTerms.identifier(NHSNumber.system, entries.first?.patient ?? "")
        return [
            "resourceType": "Task",
            "extension": .array(
                entries.map { EPSTerms.part(Self.patientURL, "valueString", .string($0.patient)) }),
            "groupIdentifier": EPSTerms.identifier(EPSTerms.orderNumber, id.text),
            "status": "draft", "intent": "order", "code": Self.code,
            "for": ["identifier": patient],
            "output": .array(entries.map { Prescription.output($0.step) }),
        ]
    }

    /// nil if EPS has not written the Task so.
    package init?(task: JSONValue) {
        guard task["code"] == Self.code,
            let id = task["groupIdentifier"]?["value"]?.string.flatMap(PrescriptionID.init),
            task["id"]?.string == id.taskID
        else { return nil }
        let patients: [String] = task.items("extension").compactMap {
            $0["url"]?.string == Self.patientURL ? $0["valueString"]?.string : nil
        }
        let steps: [Prescription.Step] = task.items("output").compactMap(Prescription.step)
        guard !steps.isEmpty, steps.count == patients.count,
            steps.allSatisfy({ $0.kind == .cancel && $0.subject != nil && $0.reason != nil })
        else { return nil }
        (self.id, entries) = (id, zip(patients, steps).map(Entry.init))
    }
}

extension Prescription {
    /// Adds a step to a new prescription for each cancellation, whether or not that fits.
    ///
    /// - Parameter refusesForeign: only to check an archived order. Up to 0.5.0, `eps-refuse` could have that effect.
    package mutating func apply(
        _ early: EarlyCancellations, identity: PatientIdentity?, refusesForeign: Bool = false
    ) {
        for entry in early.entries {
            guard let request = entry.step.request, let item = entry.step.subject,
                let reason = entry.step.reason
            else { continue }
            let message = PrescriptionMessage(
                body: .null, content: .cancel(item: item, reason: reason), prescription: id,
                organisation: entry.step.organisation, patient: entry.patient)
            let received = Received(
                message, request: request, time: steps[0].time, identity: identity)
            let count = steps.count
            var mismatch: EarlyCancellations.Mismatch?
            if !isOfPatient(received) {
                mismatch = .patient
            } else if refusesForeign, message.organisation != steps[0].organisation {
                mismatch = .foreign
            } else if (try? apply(received)) == nil {
                mismatch = .item
            } else if steps.count == count {
                mismatch = .repeated
            }
            if let mismatch {
                steps.append(
                    received.step(.unmatched, issue(1, at: validity.lowerBound), subject: item))
                steps[count].reason = mismatch.rawValue
            }
            steps[count].isEarly = true
        }
    }

    /// For the response to the order, and to its retries.
    package var warningsOfEarlyCancellations: [EPSWarning] {
        steps.dropFirst().prefix(while: \.isEarly).compactMap { step in
            let subject =
                "A cancellation of the item \(step.subject ?? "") from \(step.organisation) arrived before this order"
            guard step.kind == .unmatched else {
                return EPSWarning(nil, "\(subject). The item is cancelled")
            }
            let cause: String
            switch step.reason.flatMap(EarlyCancellations.Mismatch.init) {
            case .patient?: cause = "it names another patient"
            case .item?: cause = "the order has no such item"
            case .foreign?: cause = "this server refused another organisation's cancellation"
            case .repeated?, nil: return nil
            }
            return EPSWarning(
                nil,
                "\(subject). It is not applied, because \(cause). If it was meant for this order, cancel again"
            )
        }
    }
}
