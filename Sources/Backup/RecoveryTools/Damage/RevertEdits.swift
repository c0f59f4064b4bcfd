import FHIRCore
import JSON
import NHSRecords
import Primitives
import RecordModel

/// A version of a Subscription, which the server rewrites whenever its deliveries start, fail or end.
struct SubscriptionVersion {
    private let tree: JSONValue

    init?(_ value: Bytes?) {
        guard let tree = value.flatMap({ try? JSONParser.parse($0) }) else { return nil }
        self.tree = tree
    }

    var isOn: Bool { ["requested", "active", "error"].contains(tree["status"]?.string) }
    /// A write with this status starts no deliveries.
    var isFailing: Bool { tree["status"] == "error" }

    func value(withStatus status: String) -> Bytes {
        tree.with("status", .string(status)).with("error", nil).serialized()
    }

    /// Whether the server's own changes can have made this version from the other.
    func isStatusChange(of other: SubscriptionVersion?) -> Bool {
        guard let other, other.isOn, isOn || tree["error"] != nil || tree["end"] != nil else {
            return false
        }
        return value(withStatus: "") == other.value(withStatus: "")
    }

    /// Whether it sends anything that the other would not, or to another place.
    func exceeds(_ clean: SubscriptionVersion?) -> Bool {
        isOn
            && (clean?.isOn != true
                || ["criteria", "channel", "end"].contains { tree[$0] != clean?.tree[$0] })
    }
}

extension RevertPlan.Step {
    /// The change that a kept record still needs; nil if there is none.
    mutating func amendment(of live: Record?) throws -> Record? {
        guard var live else { return nil }
        guard isOfSubscription else { return try withoutCancellations(live) }
        guard let version = SubscriptionVersion(live.value),
            version.exceeds(SubscriptionVersion(earlier?.value))
        else { return nil }
        live.value = version.value(withStatus: "off")
        live.terms.removeAll { $0.name == fhirMethodTerm }
        return live
    }

    /// nil if the record has none of `cancellations`.
    mutating func withoutCancellations(_ record: Record) throws -> Record? {
        guard !cancellations.isEmpty, let task = try? JSONParser.parse(record.value),
            let stored = Prescription(task: task)
        else { return nil }
        var prescription = stored
        if prescription.removeCancellations(cancellations) { needsNewPrescription = true }
        guard prescription != stored, var tree = prescription.task.object else { return nil }
        tree.set("id", to: .string(stored.id.taskID), after: "resourceType")
        if let meta = task["meta"] { tree.set("meta", to: meta, after: "id") }
        var record = record
        (record.value, record.checksum) = (JSONValue.object(tree).serialized(), nil)
        record.terms = try SearchTerms.terms(of: .object(tree), type: "Task", id: stored.id.taskID)
            .map { IndexTerm(name: $0.name, value: $0.value) }.sortedWithoutDuplicates()
        return record
    }
}
