import FHIRCore
import FHIRSearch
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

/// Follows the label `R` or `V` through the versions of a resource, from the first selected one on.
struct RestrictionTrail {
    /// The label that the other writers intend.
    private var intended: (level: Demographics.Confidentiality, coding: JSONValue?)
    private var current: Demographics.Confidentiality
    private var isRemoved = false

    var removed: Bytes { isRemoved ? intended.coding?.serialized() ?? [] : [] }

    init(after value: Bytes?) {
        intended = Self.label(of: value)
        current = intended.level
    }

    mutating func take(_ value: Bytes?, isSelected: Bool) {
        let label = Self.label(of: value)
        if isSelected {
            isRemoved = isRemoved || label.level < intended.level
        } else if label.level != current {
            (intended, isRemoved) = (label, isRemoved && label.level == intended.level)
        }
        current = label.level
    }

    private static func label(of value: Bytes?) -> (
        level: Demographics.Confidentiality, coding: JSONValue?
    ) {
        let tree = value.flatMap { try? JSONParser.parse($0) }?.object ?? JSONObject()
        let labels = tree["meta"]?.items("security") ?? []
        return (
            .init(restrictionOf: tree),
            labels.first { $0["code"] == "V" } ?? labels.first { $0["code"] == "R" }
        )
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

    /// Without `cancellations` and with `restriction`; nil if it is so already.
    mutating func corrected(_ record: Record) throws -> Record? {
        let uncancelled = try withoutCancellations(record)
        return restricted(uncancelled ?? record) ?? uncancelled
    }

    private func restricted(_ record: Record) -> Record? {
        guard !restriction.isEmpty, let coding = try? JSONParser.parse(restriction),
            var tree = (try? JSONParser.parse(record.value))?.object,
            Demographics.Confidentiality(restrictionOf: tree)
                < (coding["code"] == "V" ? .veryRestricted : .restricted)
        else { return nil }
        let meta: JSONValue = tree["meta"] ?? [:]
        // A resource has one confidentiality code.
        let others = meta.items("security").filter {
            !["U", "L", "M", "N", "R"].contains($0["code"]?.string)
        }
        tree.set("meta", to: meta.with("security", items: [coding] + others), after: "id")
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
