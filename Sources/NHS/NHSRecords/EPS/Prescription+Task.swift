import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON

/// A prescription is stored as a Task (docs/formats/fhir-records.md).
extension Prescription {
    /// The extensions of the Task, and then those of an output.
    private enum URL {
        static let course: String = "urn:spine:eps:course"
        static let nominated: String = "urn:spine:eps:nominated"
        static let follows: String = "urn:spine:eps:follows"
        static let schedule: String = "urn:spine:eps:schedule"
        static let priority: String = "urn:spine:eps:priority"
        static let item: String = "urn:spine:eps:item"
        static let result: String = "urn:spine:eps:result"
        static let request: String = "urn:spine:eps:request"
        static let subject: String = "urn:spine:eps:subject"
        static let reason: String = "urn:spine:eps:reason"
        static let outcome: String = "urn:spine:eps:outcome"
        static let early: String = "urn:spine:eps:early"
    }

    /// The system of the Task's code.
    private static let system = "urn:spine:eps"
    private static let code: JSONValue = [
        "coding": [["system": .string(system), "code": "prescription"]]
    ]
    /// The system of an identifier that the Task has only while it awaits a nominated download, so that the index lists
    /// exactly a pharmacy's queue.
    private static let queueSystem = PharmacyQueue.system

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
        let current = currentIssue(at: steps[steps.count - 1].time)
        let status: JSONValue =
            switch current.status {
            case .toBeDispensed, .futureIssue, .postDated: "requested"
            case .withDispenser: "accepted"
            case .active: "in-progress"
            case .expired, .cancelled: "cancelled"
            case .notDispensed, .noClaim: "failed"
            case .dispensed, .claimed: "completed"
            }
        var facts: [JSONValue] = [Self.part(URL.course, course)]
        if let nominated { facts.append(Self.part(URL.nominated, nominated)) }
        if followsNomination { facts.append(Self.part(URL.follows, "pds")) }
        if let schedule { facts.append(Self.part(URL.schedule, schedule.text)) }
        if isUrgent { facts.append(Self.part(URL.priority, "urgent")) }
        for item in items { facts.append(Self.part(URL.item, "\(String(item.issues)) \(item.id)")) }
        var members: [JSONObject.Member] = [
            .init("resourceType", "Task"), .init("extension", .array(facts)),
            .init("groupIdentifier", EPSTerms.identifier(EPSTerms.orderNumber, id.text)),
            .init("status", status),
            .init(
                "businessStatus",
                EPSTerms.object("coding", .array([EPSTerms.coding(current.status)]))),
            .init("intent", "order"), .init("code", Self.code),
            .init(
                "for", EPSTerms.object("identifier", EPSTerms.identifier(NHSNumber.system, patient))
            ),
            .init(
                "executionPeriod",
                EPSTerms.object(
                    "start", EPSTerms.instant(validity.lowerBound),
                    "end", EPSTerms.instant(validity.upperBound - 1))),
            .init("requester", EPSTerms.organisation(steps[0].organisation)),
            .init("output", .array(steps.map(Self.output))),
        ]
        if let awaitedBy {
            var queues: [JSONValue] = [EPSTerms.identifier(Self.queueSystem, awaitedBy)]
            if isUrgent {
                queues.append(
                    EPSTerms.identifier(Self.queueSystem, PharmacyQueue.urgentCode(of: awaitedBy)))
            }
            members.append(.init("identifier", .array(queues)))
        }
        if let holder = holder(of: current.number) {
            members.append(.init("owner", EPSTerms.organisation(holder.organisation)))
        }
        return .object(JSONObject(members))
    }

    /// nil if EPS has not written the Task so.
    package init?(task: JSONValue) {
        var (course, nominated, schedule): (String?, String?, String?) = (nil, nil, nil)
        var follows: [String] = []
        var isUrgent = false
        var items: [Item] = []
        for part in task.items("extension") {
            guard let url = part["url"]?.string, let text = part["valueString"]?.string else {
                continue
            }
            if sameScalars(url, URL.item) {
                let fields: [String] = text.fields(separatedBy: " ", splitsMax: 1)
                guard fields.count == 2, let issues = Int(fields[0]),
                    (1...Self.issuesMax).contains(issues)
                else { return nil }
                items.append(Item(id: fields[1], issues: issues))
            } else if sameScalars(url, URL.course) {
                course = course ?? text
            } else if sameScalars(url, URL.nominated) {
                nominated = nominated ?? text
            } else if sameScalars(url, URL.schedule) {
                schedule = schedule ?? text
            } else if sameScalars(url, URL.follows) {
                follows.append(text)
            } else if sameScalars(url, URL.priority) {
                isUrgent = text == "urgent"
            }
        }
        var steps: [Step] = []
        for output in task.items("output") {
            guard let step = Self.step(output), step.items.count == items.count else { return nil }
            steps.append(step)
        }
        let period: JSONValue? = task["executionPeriod"]
        guard let id = task["groupIdentifier"]?["value"]?.string.flatMap(PrescriptionID.init),
            task["id"]?.string == id.taskID,
            let patient = EPSTerms.value(NHSNumber.system, of: task["for"]), let course,
            let start = Self.time(period?["start"]?.string),
            let end = Self.time(period?["end"]?.string), start <= end,
            !items.isEmpty, !steps.isEmpty, steps[0].kind == .order
        else { return nil }
        self.init(
            id: id, patient: patient, nominated: nominated, course: course,
            validity: start..<end + 1, items: items, steps: steps,
            followsNomination: follows.count == 1 && follows[0] == "pds",
            schedule: schedule.flatMap(Schedule.init(text:)), isUrgent: isUrgent)
        let issues: ClosedRange<Int> = 1...issueCount
        guard steps.allSatisfy({ issues.contains($0.issue) }) else { return nil }
    }

    static func output(_ step: Step) -> JSONValue {
        // Appending to a `String` costs several times as much.
        var bytes: [UInt8] = []
        bytes.reserveCapacity(96)
        func add(_ text: String, then separator: Unicode.Scalar?) {
            bytes.append(contentsOf: text.utf8)
            if let separator { bytes.append(UInt8(ascii: separator)) }
        }
        add(String(step.issue), then: " ")
        add(step.status.rawValue, then: " ")
        for index in step.items.indices {
            add(step.items[index].rawValue, then: index + 1 < step.items.count ? "," : nil)
        }
        bytes.append(UInt8(ascii: " "))
        add(step.organisation, then: " ")
        add(EPSTerms.instant(step.time).string ?? "", then: nil)
        let result = String(decoding: bytes, as: UTF8.self)
        var parts: [JSONValue] = []
        parts.reserveCapacity(3)
        parts.append(part(URL.result, result))
        if let request = step.request {
            parts.append(part(URL.request, request.key + " " + request.digest))
        }
        if let subject = step.subject { parts.append(part(URL.subject, subject)) }
        if let reason = step.reason { parts.append(part(URL.reason, reason)) }
        if let outcome = step.outcome { parts.append(part(URL.outcome, outcome.rawValue)) }
        if step.isEarly { parts.append(part(URL.early, "true")) }
        let message: JSONValue =
            step.request.map { EPSTerms.object("reference", .string("Bundle/" + $0.bundle)) }
            ?? EPSTerms.object("display", "No message")
        return .object(
            JSONObject([
                .init("extension", .array(parts)),
                .init("type", EPSTerms.object("text", .string(step.kind.rawValue))),
                .init("valueReference", message),
            ]))
    }

    /// Only a step of the kind `open` or `late` may lack its request.
    static func step(_ output: JSONValue) -> Step? {
        var (result, request): (String?, String?) = (nil, nil)
        var (subject, reason, outcome): (String?, String?, String?) = (nil, nil, nil)
        var isEarly = false
        for part in output.items("extension") {
            guard let url = part["url"]?.string, let text = part["valueString"]?.string else {
                continue
            }
            if sameScalars(url, URL.result) {
                result = result ?? text
            } else if sameScalars(url, URL.request) {
                request = request ?? text
            } else if sameScalars(url, URL.subject) {
                subject = subject ?? text
            } else if sameScalars(url, URL.reason) {
                reason = reason ?? text
            } else if sameScalars(url, URL.outcome) {
                outcome = outcome ?? text
            } else if sameScalars(url, URL.early) {
                isEarly = true
            }
        }
        guard let fields = result?.fields(separatedBy: " "), fields.count == 5,
            let kind = output["type"]?["text"]?.string.flatMap(Step.Kind.init),
            let issue = Int(fields[0]), let status = Status(rawValue: fields[1]),
            let time = time(fields[4])
        else { return nil }
        var step = Step(
            kind: kind, issue: issue, status: status,
            items: fields[2].fields(separatedBy: ",").compactMap { ItemStatus(rawValue: $0) },
            organisation: fields[3], time: time, subject: subject, reason: reason,
            outcome: outcome.flatMap(LifeCycle.Cancellation.init), isEarly: isEarly)
        guard let names = request?.fields(separatedBy: " ") else {
            return kind == .open || kind == .late ? step : nil
        }
        guard names.count == 2,
            case .relative("Bundle", let id, _)? = output["valueReference"]?["reference"]?.string
                .map(ReferenceTarget.init)
        else { return nil }
        step.request = Request(key: names[0], digest: names[1], bundle: id)
        return step
    }

    private static func part(_ url: String, _ text: String) -> JSONValue {
        EPSTerms.part(url, "valueString", .string(text))
    }

    private static func time(_ text: String?) -> Int64? {
        text.flatMap { DateInterval($0) }.map { $0.lower / 1_000 }
    }
}
