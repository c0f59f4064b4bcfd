import JSON

/// A write with a version check, whose first attempt may have been applied.
///
/// If it was, it wrote the version that directly follows the checked one, and the repetition fails the check like any
/// conflict. Only that version in the history tells the two apart.
struct CheckedWrite: Sendable {
    enum Verdict: Equatable {
        /// With the history's entry.
        case applied(FHIRJSON)
        case notApplied
        case unclear
    }

    var method: String
    /// `Type/id`.
    var target: String
    var version: String
    /// The body of a PUT.
    var resource: FHIRJSON
    /// In a transaction, the server may replace any reference with the id of a new resource.
    var isInTransaction = false

    /// - Parameter successor: the history's entry that directly follows `version`; nil if there is none.
    func verdict(successor: FHIRJSON?) -> Verdict {
        guard let successor else { return .notApplied }
        guard successor["request"]["method"].string == method else { return .notApplied }
        if method == "DELETE" { return .applied(successor) }
        // The client cannot know what a patch makes of a resource.
        guard method == "PUT" else { return .unclear }
        var (sent, stored) = (resource, successor["resource"])
        // The server sets the first two, and keeps the stored labels for a writer that sends none.
        let keepsLabels = ["versionId", "lastUpdated", "security", "tag"].allSatisfy {
            sent["meta"][$0].isNull
        }
        for name in ["versionId", "lastUpdated"] + (keepsLabels ? ["security", "tag"] : []) {
            (sent["meta"][name], stored["meta"][name]) = (.null, .null)
        }
        if sent["meta"].names.isEmpty { sent["meta"] = .null }
        if stored["meta"].names.isEmpty { stored["meta"] = .null }
        if sent == stored { return .applied(successor) }
        // The server masks a Subscription's secrets and sets its status.
        let isOthers = sent["resourceType"] != "Subscription" && differs(sent, stored, name: "")
        return isOthers ? .notApplied : .unclear
    }

    /// Whether they differ in more than the links that the server rewrites (docs/fhir.md, "References").
    private func differs(_ sent: FHIRJSON, _ stored: FHIRJSON, name: String) -> Bool {
        switch (sent.value, stored.value) {
        case (.object, .object):
            return Set(sent.names + stored.names).contains {
                differs(sent[$0], stored[$0], name: $0)
            }
        case (.array(let first), .array(let second)):
            return first.count != second.count
                || zip(sent.elements, stored.elements).contains { differs($0, $1, name: name) }
        case (.string(let text), .string):
            let isLink =
                text.contains("://") || text.contains("urn:")
                || name == "reference" && text.contains("?")
                || isInTransaction && text.contains("/")
            return !isLink && sent != stored
        default: return sent != stored
        }
    }
}

extension FHIRClient {
    /// How many later versions of a resource are read to settle a write.
    private static let versionsMax = 1_000

    /// Finds out what became of writes that were sent together, and whose request ended in `failure`.
    ///
    /// - Returns: the history's entry of each write, if all were applied.
    /// - Throws: `conflict` if none was, or else `failure`.
    func settle(_ writes: [CheckedWrite], after failure: FHIRError) async throws(FHIRError)
        -> [FHIRJSON]
    {
        // Only a failed check shows that no attempt is still in flight.
        guard failure.code == .outcomeUnknown, failure.status == 412, !writes.isEmpty else {
            throw failure
        }
        var verdicts: [CheckedWrite.Verdict] = []
        do throws(FHIRError) {
            for write in writes { verdicts.append(try await verdict(on: write)) }
        } catch {
            var unsettled = failure
            unsettled.message += "; the history cannot be read: \(error.message)"
            throw unsettled
        }
        if verdicts.allSatisfy({ $0 == .notApplied }) {
            var conflict = FHIRError(status: 412, response: failure.response)
            conflict.endpoint = failure.endpoint
            throw conflict
        }
        let entries = verdicts.compactMap {
            if case .applied(let entry) = $0 { entry } else { nil }
        }
        guard entries.count == writes.count else { throw failure }
        return entries
    }

    private func verdict(on write: CheckedWrite) async throws(FHIRError) -> CheckedWrite.Verdict {
        var cursor = PageCursor(path: "\(write.target)/_history", query: "_count=100")
        var (successor, count): (FHIRJSON?, Int) = (nil, 0)
        while count < Self.versionsMax, let page = try await cursor.next(self) {
            for entry in page["entry"].elements {
                let version = entry["response"]["etag"].string.map(URLText.version(inEntityTag:))
                if version == write.version { return write.verdict(successor: successor) }
                (successor, count) = (entry, count + 1)
            }
        }
        // Retention has removed the checked version, and perhaps the next.
        return .unclear
    }
}
