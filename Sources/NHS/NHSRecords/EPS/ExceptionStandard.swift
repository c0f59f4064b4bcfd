import FHIRSearch
import JSON
import Primitives

/// What prescriptions are judged against at one time. Times and durations are in milliseconds.
package struct ExceptionStandard: Sendable {
    /// A search, with the parameter `status` apart, since an operator may have taken that out of the index.
    package typealias Search = (status: String, others: [(name: String, value: String)])

    private static let code = (name: "code", value: "urn:spine:eps|prescription")
    /// The Tasks that become overdue unless a message arrives. The keeper visits each at its `ageTime`.
    package static let ageing: Search = ("requested,accepted", [code])

    package let now: Int64
    /// Whether to include the exceptions that release 0.5.0 cannot read.
    package var withRules = true
    private let uncollectedAfter: Int64
    private let urgentAfter: Int64
    private let directory: OrganisationDirectory

    package init(
        now: Int64, uncollectedAfter: Int64, urgentAfter: Int64, directory: OrganisationDirectory
    ) {
        (self.now, self.uncollectedAfter, self.directory) = (now, uncollectedAfter, directory)
        self.urgentAfter = min(urgentAfter, uncollectedAfter)
    }

    /// A prescription that expired earlier has an exception only if a pharmacy holds it.
    package var earliestExpiry: Int64 { now - Prescription.exceptionLife }

    /// Together they find the open prescriptions.
    package var sweeps: [Search] {
        let start: String = EPSTerms.instant(earliestExpiry).string ?? ""
        return [
            ("requested", [Self.code, ("period", "gt\(start)")]),
            ("accepted,in-progress", [Self.code]),
        ]
    }

    package func exceptions(
        of prescription: Prescription, patient: PatientIdentity?,
        fault: PrescriptionException.Cause? = nil, at time: Int64? = nil
    ) -> [PrescriptionException] {
        prescription.exceptions(
            at: time ?? now, patient: patient, isClosed: isClosed,
            uncollectedAfter: waitMax(of: prescription), fault: fault, withRules: withRules)
    }

    /// The same wait for all, so that the visits follow the order of writing. An urgent prescription has a timer.
    package func ageTime(of prescription: Prescription) -> Int64 {
        prescription.steps[prescription.steps.count - 1].time + uncollectedAfter
    }

    /// When time alone will change the exceptions; nil if it will not, or if the visit at `ageTime` comes first.
    ///
    /// - Parameter written: the time of the Task's version.
    package func reviewTime(
        of prescription: Prescription, patient: PatientIdentity?,
        fault: PrescriptionException.Cause?, written: Int64
    ) -> Int64? {
        let present = exceptions(of: prescription, patient: patient, fault: fault)
        guard
            let next = prescription.deadlines(
                after: now, uncollectedAfter: waitMax(of: prescription)
            )
            .first(where: {
                exceptions(of: prescription, patient: patient, fault: fault, at: $0) != present
            })
        else { return nil }
        let (status, age) = (prescription.currentIssue(at: now).status, ageTime(of: prescription))
        // The visits follow the order of the versions, so they are late for one that no step has made.
        let isVisited: Bool =
            (status.isWaiting || status == .withDispenser) && now < age && age <= next
            && written < age - uncollectedAfter + 60_000
        return isVisited ? nil : next
    }

    /// Whether the stored text shows that an order, a release, a final notification or a claim has started no exception,
    /// and needs no timer.
    /// Orders and releases are refused for a suspended patient, so this needs no PDS. Any other text gives false.
    ///
    /// - Parameter needsQueue: false also accepts an order that is in no open pharmacy's queue, which is an exception.
    package func isOrdinary(task text: Bytes, isFirstVersion: Bool, needsQueue: Bool = true) -> Bool
    {
        CompactJSON(text)?.read { task -> Bool in
            var last: CompactJSON.Value?
            guard let steps = task["output"], steps.isArray, let status = task["status"] else {
                return false
            }
            for step in steps {
                last = step["type"]?["text"]
                // A cancellation and a freeing have a reason, and so has a step that breaks or overrides a rule.
                let reason: CompactJSON.Value? = step["extension"]?.first {
                    $0["url"]?.isString("urn:spine:eps:reason") == true
                }
                if last == nil || reason != nil { return false }
            }
            func isOpen(_ identifier: CompactJSON.Value?) -> Bool {
                identifier?["value"]?.parsed.string.map { !isClosed($0) } ?? false
            }
            if status.isString("completed") || status.isString("failed") { return true }
            let priority: CompactJSON.Value? = task["extension"]?.first {
                $0["url"]?.isString("urn:spine:eps:priority") == true
            }
            guard priority == nil else { return false }
            if status.isString("accepted") {
                return last?.isString("release") == true && isOpen(task["owner"]?["identifier"])
            }
            guard status.isString("requested") else { return false }
            // Instants in UTC compare as text.
            let overdue: String = EPSTerms.instant(now + uncollectedAfter).string ?? ""
            return isFirstVersion && last?.isString("order") == true
                && (!needsQueue || isOpen(task["identifier"]?.first { _ in true }))
                && task["executionPeriod"]?["end"]?.parsed.string ?? "" > overdue
        } ?? false
    }

    /// The parts of a stored Patient that can start or end an exception.
    ///
    /// - Parameter text: nil for no Patient.
    package static func facts(ofPatient text: Bytes?) -> (
        standing: [JSONValue], pharmacy: String?, details: [JSONValue?]
    ) {
        guard let text else { return ([], nil, []) }
        let compared: [String] = ["birthDate", "name", "gender"]
        let names = ["link", "deceasedBoolean", "deceasedDateTime", "meta", "extension"] + compared
        let patient: JSONObject =
            CompactJSON(text)?.read { $0.parsed(members: names) }
            ?? (try? JSONParser.parse(text))?.object ?? JSONObject()
        let standing: [JSONValue?] = [
            PatientIdentity.successorLink(in: patient),
            PatientIdentity.isDead(patient) ? "dead" : .none,
            Demographics.Confidentiality(patient) == .invalidated ? "invalidated" : .none,
        ]
        return (
            standing.compactMap(\.self), PatientIdentity.nominatedPharmacy(of: patient),
            compared.map { patient[$0] }
        )
    }

    private func waitMax(of prescription: Prescription) -> Int64 {
        prescription.isPressing ? urgentAfter : uncollectedAfter
    }

    private func isClosed(_ pharmacy: String) -> Bool {
        directory.isClosed(pharmacy, at: UInt64(clamping: now) * 1_000)
    }
}
