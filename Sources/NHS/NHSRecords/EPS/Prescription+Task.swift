import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON

/// A prescription is stored as a Task (docs/formats/fhir-records.md).
extension Prescription {
    /// The system of the Task's code, and the prefix of its extensions.
    private static let system = "urn:spine:eps"
    /// The system of an identifier that the Task has only while it awaits a nominated download, so that the index lists
    /// exactly a pharmacy's queue.
    private static let queueSystem = PharmacyQueue.system

    /// The search for the prescriptions that a pharmacy's nominated download can release.
    package static func search(awaitedBy pharmacy: String, at now: Int64) -> [(String, String)] {
        let instant = { (time: Int64) in EPSTerms.instant(time).string ?? "" }
        return [
            ("identifier", "\(queueSystem)|\(pharmacy)"), ("period", "lt\(instant(now + 1))"),
            ("period", "gt\(instant(now - 1))"),
        ]
    }

    /// It also finds the prescriptions under the numbers that are merged with these.
    package static func search(patients: [String]) -> [(String, String)] {
        [
            (
                "subject:identifier",
                patients.map { "\(NHSNumber.system)|\($0)" }.joined(separator: ",")
            ),
            ("code", "\(system)|prescription"),
        ]
    }

    /// The same without those that have expired.
    package static func search(patients: [String], validAt now: Int64) -> [(String, String)] {
        search(patients: patients) + [("period", "gt\(EPSTerms.instant(now - 1).string ?? "")")]
    }

    package var task: JSONValue {
        let (order, last) = (steps[0], steps[steps.count - 1])
        let current = currentIssue(at: last.time)
        let status: JSONValue =
            switch current.status {
            case .toBeDispensed, .futureIssue, .postDated: "requested"
            case .withDispenser: "accepted"
            case .active: "in-progress"
            case .expired, .cancelled: "cancelled"
            case .notDispensed, .noClaim: "failed"
            case .dispensed, .claimed: "completed"
            }
        let facts: [JSONValue] =
            [
                Self.part("course", course), nominated.map { Self.part("nominated", $0) },
                followsNomination ? Self.part("follows", "pds") : nil,
                schedule.map { Self.part("schedule", $0.text) },
            ]
            .compactMap(\.self) + items.map { Self.part("item", "\($0.issues) \($0.id)") }
        let task: JSONValue = [
            "resourceType": "Task", "extension": .array(facts),
            "groupIdentifier": EPSTerms.identifier(EPSTerms.orderNumber, id.text),
            "status": status, "businessStatus": ["coding": [EPSTerms.coding(current.status)]],
            "intent": "order",
            "code": ["coding": [["system": .string(Self.system), "code": "prescription"]]],
            "for": ["identifier": EPSTerms.identifier(NHSNumber.system, patient)],
            "executionPeriod": [
                "start": EPSTerms.instant(validity.lowerBound),
                "end": EPSTerms.instant(validity.upperBound - 1),
            ],
            "requester": EPSTerms.organisation(order.organisation),
            "output": .array(steps.map(Self.output)),
        ]
        return task.with(
            "identifier", awaitedBy.map { [EPSTerms.identifier(Self.queueSystem, $0)] }
        ).with("owner", holder(of: current.number).map { EPSTerms.organisation($0.organisation) })
    }

    /// nil if EPS has not written the Task so.
    package init?(task: JSONValue) {
        let items: [Item?] = Self.parts("item", of: task).map { text in
            let fields = text.split(separator: " ", maxSplits: 1)
            guard fields.count == 2, let issues = Int(fields[0]),
                (1...Self.issuesMax).contains(issues)
            else { return nil }
            return Item(id: String(fields[1]), issues: issues)
        }
        let steps: [Step?] = task.items("output").map(Self.step)
        guard let id = task["groupIdentifier"]?["value"]?.string.flatMap(PrescriptionID.init),
            task["id"]?.string == id.taskID,
            let patient = EPSTerms.value(NHSNumber.system, of: task["for"]),
            let course = Self.parts("course", of: task).first,
            let start = Self.time(task["executionPeriod"]?["start"]?.string),
            let end = Self.time(task["executionPeriod"]?["end"]?.string), start <= end,
            !items.isEmpty, !items.contains(nil), !steps.contains(nil),
            steps.first??.kind == .order, steps.first??.request != nil
        else { return nil }
        self.init(
            id: id, patient: patient, nominated: Self.parts("nominated", of: task).first,
            course: course, validity: start..<end + 1, items: items.compactMap(\.self),
            steps: steps.compactMap(\.self),
            followsNomination: Self.parts("follows", of: task) == ["pds"])
        schedule = Self.parts("schedule", of: task).first.flatMap(Schedule.init(text:))
        let issues = 1...issueCount
        guard self.steps.allSatisfy({ $0.items.count == items.count && issues.contains($0.issue) })
        else { return nil }
    }

    private static func output(_ step: Step) -> JSONValue {
        let result: [String] = [
            String(step.issue), step.status.rawValue,
            step.items.map(\.rawValue).joined(separator: ","), step.organisation,
            EPSTerms.instant(step.time).string ?? "",
        ]
        let parts: [JSONValue?] = [
            part("result", result.joined(separator: " ")),
            step.request.map { part("request", "\($0.key) \($0.digest)") },
            step.subject.map { part("subject", $0) }, step.reason.map { part("reason", $0) },
            step.outcome.map { part("outcome", $0.rawValue) },
        ]
        let message: JSONValue =
            step.request.map { ["reference": .string("Bundle/\($0.bundle)")] } ?? [
                "display": "No message"
            ]
        return [
            "extension": .array(parts.compactMap(\.self)),
            "type": ["text": .string(step.kind.rawValue)], "valueReference": message,
        ]
    }

    private static func step(_ output: JSONValue) -> Step? {
        let fields: [String] =
            parts("result", of: output).first?.split(separator: " ").map(String.init) ?? []
        guard fields.count == 5, let kind = output["type"]?["text"]?.string.flatMap(Step.Kind.init),
            let issue = Int(fields[0]), let status = Status(rawValue: fields[1]),
            let time = time(fields[4])
        else { return nil }
        var step = Step(
            kind: kind, issue: issue, status: status,
            items: fields[2].split(separator: ",").compactMap { ItemStatus(rawValue: String($0)) },
            organisation: fields[3], time: time, subject: parts("subject", of: output).first,
            reason: parts("reason", of: output).first,
            outcome: parts("outcome", of: output).first.flatMap(LifeCycle.Cancellation.init))
        guard let request = parts("request", of: output).first?.split(separator: " ") else {
            return kind == .open ? step : nil
        }
        guard request.count == 2,
            case .relative("Bundle", let id, _)? = output["valueReference"]?["reference"]?.string
                .map(ReferenceTarget.init)
        else { return nil }
        step.request = Request(key: String(request[0]), digest: String(request[1]), bundle: id)
        return step
    }

    private static func part(_ name: String, _ text: String) -> JSONValue {
        EPSTerms.part("\(system):\(name)", "valueString", .string(text))
    }

    private static func parts(_ name: String, of element: JSONValue) -> [String] {
        let url = "\(system):\(name)"
        return element.items("extension").compactMap {
            $0["url"]?.string == url ? $0["valueString"]?.string : nil
        }
    }

    private static func time(_ text: String?) -> Int64? {
        text.flatMap { DateInterval($0) }.map { $0.lower / 1_000 }
    }
}
