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

    /// HL7's v3 codes of confidentiality, the least strict first.
    private static let levels: [JSONValue?] = ["U", "L", "M", "N", "R", "V"]

    /// Whether its writer has probably edited a version that it read.
    var wasRead: Bool { sentMeta?["versionId"] != nil || sentMeta?["lastUpdated"] != nil }

    /// For a request that names the stored version: its labels and tags replace that version's, if it says anything of them.
    package mutating func replaceLabels() {
        if wasRead || Self.labelNames.contains(where: { sentMeta?[$0] != nil }) {
            keepsLabels = false
        }
    }

    /// Whether the stored version affects the content that is written.
    var needsStoredVersion: Bool {
        !hasNewID && (isEdit || keepsLabels || SubscriptionSecrets.hasMask(tree))
    }

    func editsOnlyMeta(of stored: JSONObject?) -> Bool {
        guard isEdit, let stored else { return false }
        return (stored.members + tree.members).allSatisfy {
            $0.name == "meta" || stored[$0.name] == tree[$0.name]
        }
    }

    /// Rejects the result of `_elements` or `_summary`, which would replace the whole resource with a part.
    func checkWhole(replacing stored: JSONObject?) throws(FHIRFailure) {
        guard Self.isSubsetted(tree), !(isEdit && stored.map(Self.isSubsetted) == true) else {
            return
        }
        throw located(
            FHIRFailure(
                .brokenRule, .businessRule,
                "The resource is tagged SUBSETTED, so elements may be missing and would be lost. "
                    + "Read it without _elements or _summary and change that, or use PATCH",
                expression: "\(type).meta.tag"))
    }

    /// Copies the stored version's security labels and tags, and the Subscription credentials that the writer has masked.
    ///
    /// - Returns: a warning, if the writer seems to have left out a security label on purpose.
    mutating func inherit(from stored: JSONObject) -> String? {
        tree = SubscriptionSecrets.restored(tree, from: stored)
        guard keepsLabels else { return nil }
        // A Binary has the label of its context, and an upload of raw content need not repeat that.
        if type == "Binary", tree["securityContext"] == nil, let context = stored["securityContext"]
        {
            tree.set("securityContext", to: context, after: "contentType")
        }
        let sent: [JSONValue] = tree["meta"]?["security"]?.array ?? []
        for name in Self.labelNames { tree = Self.merging(name, of: stored, into: tree) }
        let hasKept: Bool = tree["meta"]?["security"]?.array?.allSatisfy(sent.contains) == false
        if case let whole = NestedLabels(of: stored).added(to: tree), whole != tree {
            tree = whole
            return
                "The security labels of the resources within this one were kept. To remove one, patch it, or send meta.versionId and If-Match"
        }
        guard hasKept, wasRead || !sent.isEmpty else { return nil }
        return
            "The stored security labels were kept. To remove one, use $meta-delete, or update the resource with If-Match"
    }

    /// FHIR R4 "Resource", "Updates to Tags, Profiles, and Security Labels". A resource has one level of confidentiality,
    /// so the strictest stays.
    ///
    /// - Parameter name: `security` or `tag`.
    package static func merging(_ name: String, of stored: JSONObject, into sent: JSONObject)
        -> JSONObject
    {
        func identity(_ label: JSONValue) -> [String?] {
            [label["system"]?.string, label["code"]?.string]
        }
        func level(_ label: JSONValue) -> Int? {
            name == "security" && label["system"]?.string?.hasSuffix("Confidentiality") == true
                ? levels.firstIndex(of: label["code"]) : nil
        }
        var (tree, meta) = (sent, sent["meta"]?.object ?? JSONObject())
        let own: [JSONValue] = meta[name].map { $0.array ?? [$0] } ?? []
        let known: Set<[String?]> = Set(own.map(identity))
        let kept: [JSONValue] = (stored["meta"]?[name]?.array ?? []).filter {
            !isSubsetted(label: $0) && !known.contains(identity($0))
        }
        guard !kept.isEmpty else { return sent }
        let strictest: Int? = (kept + own).compactMap(level).max()
        meta[name] = .array((kept + own).filter { level($0) == nil || level($0) == strictest })
        tree.set("meta", to: .object(meta), after: "id")
        return tree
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
            .brokenRule, .value,
            "A confidentiality label restricts nothing unless its code is exactly R, V or REDACTED",
            expression: "\(type).meta.security")
    }

    func checkNoMask() throws(FHIRFailure) {
        guard SubscriptionSecrets.hasMask(tree) else { return }
        throw located(
            FHIRFailure(
                .brokenRule, .value,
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
