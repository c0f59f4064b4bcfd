import FHIRCore
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryAnalysis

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

    /// Only an `end` that the client chose makes the server switch a Subscription off. A token's expiry does not.
    private static func hasOwnEnd(_ tree: JSONValue) -> Bool {
        tree["end"] != nil
            && !tree.items("extension").contains {
                $0["url"] == "urn:spine:renew-by" && $0["valueInstant"] == tree["end"]
            }
    }

    /// Whether the server's own changes can have made this version from the other.
    func isStatusChange(of other: SubscriptionVersion?) -> Bool {
        guard let other, other.isOn, isOn || tree["error"] != nil || Self.hasOwnEnd(tree) else {
            return false
        }
        return value(withStatus: "") == other.value(withStatus: "")
    }

    /// Whether it sends anything that the other would not, or to another place.
    func exceeds(_ clean: SubscriptionVersion?) -> Bool {
        isOn
            && (clean?.isOn != true
                || ["criteria", "_criteria", "channel", "end"].contains {
                    tree[$0] != clean?.tree[$0]
                })
    }
}

extension RevertPlan.Step {
    /// The change that a kept record still needs; nil if there is none.
    mutating func amendment(of live: Record?) throws -> Record? {
        guard var live else { return nil }
        guard isOfSubscription else { return try corrected(live) }
        guard let version = SubscriptionVersion(live.value),
            version.exceeds(SubscriptionVersion(earlier?.value))
        else { return nil }
        live.value = version.value(withStatus: "off")
        live.terms.removeAll { $0.name == fhirMethodTerm }
        return live
    }

    /// Without `cancellations` and with `facts`; nil if it is so already.
    mutating func corrected(_ record: Record) throws -> Record? {
        let uncancelled = try withoutCancellations(record)
        return withFacts(uncancelled ?? record) ?? uncancelled
    }

    private func withFacts(_ record: Record) -> Record? {
        guard !facts.isEmpty, let stored = (try? JSONParser.parse(record.value))?.object,
            case let tree = FactTrail.adding(facts, to: stored), tree != stored
        else { return nil }
        var record = record
        (record.value, record.checksum) = (JSONValue.object(tree).serialized(), nil)
        return RevertScan.asNewFHIRVersion(record)
    }

    /// nil if the record has none of `cancellations`.
    private mutating func withoutCancellations(_ record: Record) throws -> Record? {
        guard !cancellations.isEmpty, let task = try? JSONParser.parse(record.value),
            let id = task["id"]?.string
        else { return nil }
        var corrected = EarlyCancellations(task: task)?.removing(cancellations)?.task
        if let stored = Prescription(task: task) {
            var prescription = stored
            if prescription.removeCancellations(cancellations) { needsNewPrescription = true }
            if prescription != stored { corrected = prescription.task }
        }
        guard var tree = corrected?.object else { return nil }
        tree.set("id", to: .string(id), after: "resourceType")
        if let meta = task["meta"] { tree.set("meta", to: meta, after: "id") }
        var record = record
        (record.value, record.checksum) = (JSONValue.object(tree).serialized(), nil)
        record.terms = []
        return record
    }
}
