import FHIRSearch
import JSON

/// Keeps an update from erasing the parts of the stored version that its writer has not seen.
extension KeptResource {
    /// R4's system for the tag, and that of earlier releases of FHIR.
    private static let subsettedSystems: [JSONValue?] = [
        "http://terminology.hl7.org/CodeSystem/v3-ObservationValue",
        "http://hl7.org/fhir/v3/ObservationValue", nil,
    ]
    private static let labelNames = ["security", "tag"]

    /// Whether a client that sends this `meta` shows that it knows, or sets, the labels and tags.
    static func decidesLabels(_ meta: JSONObject?) -> Bool {
        guard let meta else { return false }
        return meta["versionId"] != nil || meta["lastUpdated"] != nil
            || labelNames.contains { meta[$0] != nil }
    }

    /// Whether the stored version affects the content that is written.
    var needsStoredVersion: Bool {
        !hasNewID && (isEdit || keepsLabels || SubscriptionSecrets.hasMask(tree))
    }

    /// Rejects the result of `_elements` or `_summary`, which would replace the whole resource with a part.
    func checkWhole(replacing stored: JSONObject?) throws(FHIRFailure) {
        guard Self.isSubsetted(tree), !(isEdit && stored.map(Self.isSubsetted) == true) else {
            return
        }
        throw located(
            FHIRFailure(
                422, .businessRule,
                "The resource is tagged SUBSETTED, so elements may be missing and would be lost. "
                    + "Read it without _elements or _summary and change that, or use PATCH",
                expression: "\(type).meta.tag"))
    }

    /// Copies the stored version's security labels, tags and Subscription credentials, where the writer gave none.
    mutating func inherit(from stored: JSONObject) {
        tree = SubscriptionSecrets.restored(tree, from: stored)
        guard keepsLabels else { return }
        var meta = tree["meta"]?.object ?? JSONObject()
        for name in Self.labelNames {
            let labels = (stored["meta"]?[name]?.array ?? []).filter {
                !Self.isSubsetted(label: $0)
            }
            if !labels.isEmpty { meta[name] = .array(labels) }
        }
        if !meta.members.isEmpty { tree.set("meta", to: .object(meta), after: "id") }
    }

    /// For a confidentiality label that is meant to restrict the resource, and would not.
    var mistypedLabel: FHIRFailure? {
        guard let labels = tree["meta"]?["security"]?.array else { return nil }
        let codes = ["R", "V", "REDACTED"]
        let isMistyped = labels.contains { label in
            guard let code = label["code"]?.string, !codes.contains(code),
                label["system"]?.string?.hasSuffix("Confidentiality") != false
            else { return false }
            return (codes + ["RESTRICTED", "VERYRESTRICTED"]).contains(
                code.uppercased().filter { $0.isLetter || $0.isNumber })
        }
        guard isMistyped else { return nil }
        return FHIRFailure(
            422, .value,
            "A confidentiality label restricts nothing unless its code is exactly R, V or REDACTED",
            expression: "\(type).meta.security")
    }

    func checkNoMask() throws(FHIRFailure) {
        guard SubscriptionSecrets.hasMask(tree) else { return }
        throw located(
            FHIRFailure(
                422, .value,
                "Subscription.channel.header: a masked value keeps the stored header of that name, "
                    + "and only for the same endpoint. Send the header's value",
                expression: "Subscription.channel.header"))
    }

    private static func isSubsetted(_ resource: JSONObject) -> Bool {
        guard let meta = resource["meta"] else { return false }
        let labels = labelNames.compactMap { meta[$0] }.flatMap { $0.array ?? [$0] }
        return labels.contains(where: isSubsetted(label:))
    }

    private static func isSubsetted(label: JSONValue) -> Bool {
        label["code"] == "SUBSETTED" && subsettedSystems.contains(label["system"])
    }
}
