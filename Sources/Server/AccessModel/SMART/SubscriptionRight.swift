/// The roles that each owner of a Subscription to a facade's events needs.
package enum SubscriptionRight: Sendable, CustomStringConvertible {
    case demographics
    /// The role of a prescriber or dispenser at each of these organisations.
    case prescriptions(of: Set<String>)

    package func isHeld(by grant: ServiceGrant) -> Bool {
        switch self {
        case .demographics: grant.demographics.contains(.subscriber)
        case .prescriptions(let codes): codes.allSatisfy(grant.handlesPrescriptions)
        }
    }

    package var description: String {
        switch self {
        case .demographics: ServiceGrant.demographicsSubscriber
        case .prescriptions(let codes):
            codes.sorted().map { "spine/eps.prescriber:\($0) or spine/eps.dispenser:\($0)" }
                .joined(separator: ", and ")
        }
    }
}

extension ServiceGrant {
    package func handlesPrescriptions(at organisation: String) -> Bool {
        !prescriptions.isDisjoint(with: [.prescriber(organisation), .dispenser(organisation)])
    }

    /// The names in this grant that a `SubscriptionRight` for these criteria can need. They are stored with the
    /// Subscription.
    package func subscriptionRights(for criteria: String) -> [String] {
        let words: Set<String> = Set(criteria.split { "=,'".contains($0) }.map(String.init))
        let roles: [String] = prescriptions.compactMap {
            switch $0 {
            case .prescriber(let code) where words.contains(code): "spine/eps.prescriber:\(code)"
            case .dispenser(let code) where words.contains(code): "spine/eps.dispenser:\(code)"
            default: nil
            }
        }
        return (demographics.contains(.subscriber) ? [Self.demographicsSubscriber] : []) + roles
    }
}
