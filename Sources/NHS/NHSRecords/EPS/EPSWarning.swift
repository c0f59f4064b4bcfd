import JSON

/// A rule whose breach is a refusal if the setting `eps-refuse` names it, and otherwise a warning. A supply and a
/// cancellation are never refused (docs/reference/eps.md).
package enum EPSRule: String, CaseIterable, Sendable {
    case expired
    case controlledDrugExpired = "controlled-drug-expired"
    case controlledDrugRepeat = "controlled-drug-repeat"
    case overSupply = "over-supply"
    case foreignCancellation = "foreign-cancellation"
    case claimPeriod = "claim-period"
    case patientMismatch = "patient-mismatch"

    /// nil if only a message that is always recorded can break it.
    fileprivate var code: ServiceError.Code? {
        switch self {
        case .expired, .controlledDrugExpired: .prescriptionExpired
        case .controlledDrugRepeat, .patientMismatch: .invalidValue
        case .overSupply, .foreignCancellation: nil
        case .claimPeriod: .claimPeriod
        }
    }

    /// Of the exception for a supply that has broken it.
    package var cause: PrescriptionException.Cause? {
        switch self {
        case .expired, .controlledDrugExpired, .controlledDrugRepeat: .legalLimit
        case .overSupply: .overSupply
        case .patientMismatch: .patientMismatch
        case .foreignCancellation, .claimPeriod: nil
        }
    }
}

/// Something that the sender of an accepted message must know.
package struct EPSWarning: Equatable, Sendable {
    private static let system: JSONValue = "urn:spine:eps:warning"

    /// nil if no setting makes it a refusal.
    package let rule: EPSRule?
    package let text: String
    /// The index of the item, if it concerns only one.
    let item: Int?

    package init(_ rule: EPSRule?, _ text: String, item: Int? = nil) {
        (self.rule, self.text, self.item) = (rule, text, item)
    }

    package var name: String { rule?.rawValue ?? "notice" }

    /// - Parameter refused: the value of `eps-refuse`.
    package func refusal(under refused: Set<String>) -> ServiceError? {
        guard let code = rule?.code, refused.contains(name) else { return nil }
        return ServiceError(code, "\(text). This server refuses that (eps-refuse \(name))")
    }

    /// Turns a mismatch with PDS into a notice.
    package func waived(if isConfirmed: Bool) -> EPSWarning {
        guard isConfirmed, rule == .patientMismatch else { return self }
        return EPSWarning(
            nil,
            "The patient's details do not match PDS, but the prescriber has confirmed the patient. Check who gets the medicine"
        )
    }

    /// An OperationOutcome gets another issue. A Bundle gets a tag, which leaves its signed entries as they are.
    package func added(to body: JSONValue) -> JSONValue {
        let coding: JSONValue = ["system": Self.system, "code": .string(name)]
        guard body["resourceType"] == "OperationOutcome" else {
            let meta: JSONValue = body["meta"] ?? [:]
            let tags: [JSONValue] = meta.items("tag") + [coding.with("display", .string(text))]
            return body.with("meta", meta.with("tag", items: tags))
        }
        let issue: JSONValue = [
            "severity": "warning", "code": "business-rule",
            "diagnostics": .string(rule == nil ? text : "\(text) (\(name))"),
        ]
        return body.with("issue", items: body.items("issue") + [issue])
    }
}
