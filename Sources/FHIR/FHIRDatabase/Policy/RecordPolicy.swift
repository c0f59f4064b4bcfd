import AccessModel
import FHIRSearch
import RecordModel

/// The rules that hold for a record on every route (docs/reference/record-policy.md). They are pure.
package enum RecordPolicy {
    package typealias Right = ServiceGrant.RecordRight

    package enum Mode: Sendable {
        /// Authentication is off.
        case off
        /// Nothing is refused or hidden, and the requests that would be are counted.
        case counting
        case enforced
    }

    package enum Rule: String, Sendable, CaseIterable {
        case label, restriction, identity, superseded, unowned
        /// `OwnerRule` enforces it, in the bases that ask for it.
        case owner
        case optOut = "opt-out"
        case serviceRecord = "service-record"
        /// A lookup has failed, so it is not known which rules a permitted request has met.
        case unchecked

        /// The right that overrides it.
        var right: Right { self == .label || self == .restriction ? .restricted : .override }
    }

    package struct Caller: Hashable, Sendable {
        package enum Kind: Sendable {
            /// It may update every Patient, by a `system/` scope or as one of the cluster's users.
            case administrator
            case system, user, patient
        }

        package var mode = Mode.off
        package var kind = Kind.system
        package var rights: Set<Right> = []

        package init() {}

        func mayOverride(_ rule: Rule) -> Bool {
            rule == .unchecked ? !rights.isEmpty : rights.contains(rule.right)
        }

        /// - Parameter administers: false on a route that cannot write.
        package init(_ grant: SMARTGrant, _ mode: Mode, administers: Bool) {
            func has(_ context: SMARTScope.Context) -> Bool {
                grant.scopes.contains { $0.context == context }
            }
            let mayUpdate = grant.scopes.contains {
                $0.context == .system && $0.filters.isEmpty && $0.permissions.contains(.update)
                    && $0.type ?? "Patient" == "Patient"
            }
            self.mode = grant.isUnrestricted ? .off : mode
            kind =
                mayUpdate && administers
                ? .administrator : has(.user) ? .user : has(.patient) ? .patient : .system
            let granted: Set<Right> = grant.services.rights
            if kind != .patient, !granted.isEmpty { rights = granted.subtracting([.emergency]) }
        }
    }

    /// What a resource's filing and its patients' identities say of it.
    struct Facts {
        var service: RecordOwner?
        /// Of this version or the latest, whichever is stricter.
        var label = Demographics.Confidentiality.unrestricted
        /// Of the people that it describes, or of the patient of a service's record.
        var restriction = Demographics.Confidentiality.unrestricted
        /// It is the summary of a patient who has opted out.
        var isOptedOut = false
        /// The survivor, if it is a merged Patient or is newly filed under one.
        var supersededBy: String?
        /// It cannot be redacted.
        var isBinary = false
        /// It is another caller's Binary, which nothing owns.
        var isUnowned = false
    }

    enum Action {
        case read
        /// With the top-level elements of a Patient that change. A deletion changes `id`, and a merge `replaced-by`.
        case write(changing: Set<String>)
    }

    enum Decision: Equatable {
        case allow, hideFields
        case deny(Rule)
    }

    /// The elements of their own Patient that a patient's app cannot change.
    private static let identifying: Set = [
        "id", "security", "active", "birthDate", "deceasedBoolean", "deceasedDateTime",
    ]

    /// The rules that stand against an action, whatever rights the caller has.
    static func rules(_ kind: Caller.Kind, _ action: Action, _ facts: Facts) -> [Rule] {
        var rules: [Rule] = []
        if case .write(let changing) = action {
            let isSystem = kind == .administrator || kind == .system
            if let service = facts.service, service.role != .registry || !isSystem {
                rules.append(.serviceRecord)
            }
            if !isSystem,
                changing.contains("replaced-by")
                    || kind == .patient && !changing.isDisjoint(with: identifying)
            {
                rules.append(.identity)
            }
            if !isSystem, facts.supersededBy != nil { rules.append(.superseded) }
        }
        if kind != .administrator, facts.isUnowned { rules.append(.unowned) }
        if facts.isOptedOut { rules.append(.optOut) }
        if kind == .user, facts.label != .unrestricted { rules.append(.label) }
        if kind != .administrator, facts.restriction != .unrestricted { rules.append(.restriction) }
        return rules
    }

    static func decide(_ caller: Caller, _ action: Action, _ facts: Facts) -> Decision {
        guard caller.mode == .enforced,
            let rule = rules(caller.kind, action, facts).first(where: {
                !caller.rights.contains($0.right)
            })
        else { return .allow }
        // A message, summary or pointer names organisations near the patient throughout.
        guard rule == .restriction, case .read = action, !facts.isBinary,
            [nil, .registry].contains(facts.service?.role)
        else {
            return .deny(rule)
        }
        return .hideFields
    }

    static func denial(of name: String, by rule: Rule, _ facts: Facts) -> FHIRFailure {
        let cause: String =
            switch rule {
            case .label: "\(name) is labelled as restricted"
            case .restriction: "\(name) has details of a restricted patient"
            case .owner: "\(name) belongs to another organisation"
            case .unowned:
                "\(name) has no owner yet, so only its author can use it. The author must link to it, or give it a securityContext"
            case .unchecked: "\(name) could not be checked"
            case .optOut: "The patient of \(name) has opted out of the Summary Care Record"
            case .serviceRecord:
                "\(name) is a record of \(facts.service?.name ?? "a service"). Change it through that API"
            case .identity:
                "Only an administrator, with the scope system/Patient.u, can make this change to \(name)"
            case .superseded:
                "The patient has been merged into Patient/\(facts.supersededBy ?? ""). Write to that record"
            }
        let emergency =
            rule.right == .restricted
            ? ", or \(Right.emergency.rawValue) with the header X-Emergency-Reason" : ""
        var failure = FHIRFailure.insufficientScope(
            "\(cause). An override needs the scope or role \(rule.right.rawValue)\(emergency), which a patient's app cannot use"
        )
        failure.deniedResource = name
        return failure
    }
}
