import FHIRCore
import FHIRValidation
import JSON
import NHSRecords

/// The fuzz entry point, for a JSON array of messages about one prescription. Each is tried at every endpoint, and
/// applied a week after the one before. Nothing may trap.
///
/// - Returns: the property that does not hold, and the prescription.
func fuzzEPS(_ bytes: [UInt8]) -> (broken: String?, prescription: Prescription?) {
    var stored: Prescription?
    for (number, body) in ((try? JSONParser.parse(bytes))?.array ?? []).enumerated() {
        let messages = PrescriptionMessage.Endpoint.allCases.compactMap {
            try? PrescriptionMessage.read(body, at: $0, zone: .utc)
        }
        guard messages.count < 2 else { return ("a message belongs to one endpoint", stored) }
        guard let message = messages.first, let id = message.prescription else { continue }
        let time = 1_750_000_000_000 + Int64(number) * 600_000_000
        let request = Prescription.Request(key: "k\(number)", digest: "d", bundle: "b\(number)")
        let received = Prescription.Received(message, request: request, time: time)
        if var next = stored {
            do { try next.apply(received) } catch {
                if next != stored { return ("a refusal changes nothing", stored) }
            }
            stored = next
        } else if case .order(let order) = message.content {
            stored = Prescription(order, id: id, received)
        }
        if let broken = stored.flatMap({ brokenProperty(of: $0, at: time) }) {
            return (broken, stored)
        }
    }
    guard let stored else { return (nil, nil) }
    let issues = ResourceValidator().validate(stored.task).issues
    return (issues.contains { $0.severity == .error } ? "the Task is valid FHIR" : nil, stored)
}

private func brokenProperty(of prescription: Prescription, at time: Int64) -> String? {
    let task = prescription.task.with("id", .string(prescription.id.taskID))
    guard Prescription(task: task) == prescription else { return "the Task holds the prescription" }
    for number in 1...prescription.issueCount {
        let (steps, issue) = (
            prescription.steps.filter { $0.issue == number }, prescription.issue(number, at: time)
        )
        if steps.count(where: { $0.kind == .open || $0.kind == .order }) != min(1, steps.count) {
            return "an issue opens once"
        }
        let isFreed = steps.contains { $0.kind == .free }
        for (before, step) in zip(steps, steps.dropFirst()) {
            let allowed = LifeCycle.table[before.status]?.values.contains(step.status) == true
            let isExempt = [.cancel, .amend, .late].contains(step.kind)
            guard allowed || isExempt || step.kind == .dispense && isFreed else {
                return "a status follows the table"
            }
            if zip(before.items, step.items).contains(where: { $0 == .cancelled && $1.isOpen }),
                step.kind != .withdraw, step.kind != .amend, !isFreed
            {
                return "a cancelled item stays cancelled"
            }
            if step.kind == .release, before.status != .toBeDispensed { return "one pharmacy wins" }
        }
        let isOver = ![.toBeDispensed, .withDispenser, .active, .futureIssue, .postDated].contains(
            issue.status)
        if isOver, issue.items.contains(where: \.isOpen) { return "a finished issue owes nothing" }
        if let release = steps.last(where: { $0.kind == .release }) {
            for index in issue.items.indices where release.items[index].isOpen {
                if let cancel = prescription.cancellation(of: index), cancel.time < release.time {
                    return "an item is not released after its cancellation"
                }
            }
        }
        var view = TrackerView(now: time) { "id" }
        if view.details(of: prescription, issue: number, messages: [:])["total"] != 1 {
            return "the tracker shows each issue"
        }
    }
    return nil
}
