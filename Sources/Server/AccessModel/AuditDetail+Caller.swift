extension AuditDetail {
    /// Describes the caller of a request. Where a token names no role or organisation, its NHS scopes do.
    ///
    /// - Parameters:
    ///   - claimed: by a token.
    ///   - roles: of one of the cluster's users.
    ///   - statedOrganisation: from a header. It chooses among the organisations of the scopes.
    package init(
        claimed: AuditDetail?, roles: Set<String>, _ grant: SMARTGrant, statedOrganisation: String?
    ) {
        self = claimed ?? AuditDetail()
        let posts = grant.services.posts
        var organisations = Set(posts.compactMap(\.organisation))
        if let chosen = statedOrganisation, organisations.contains(chosen) {
            organisations = [chosen]
        }
        let held: Set<String> = roles.isEmpty ? Set(posts.map(\.role)) : roles
        self[.role] = self[.role] ?? held.sorted().joined(separator: ",")
        self[.organisation] = self[.organisation] ?? organisations.sorted().joined(separator: ",")
        self[.statedOrganisation] = statedOrganisation

        guard let patient = grant.patient else { return }
        // A clinician's app can have a patient in context too.
        let isWorker: Bool =
            self[.fhirUser]?.contains("Practitioner") == true
            || grant.scopes.contains { $0.context != .patient }
            || posts.contains { $0.role != "pds.patient" }
        if grant.namesPatientByNumber || !isWorker {
            // A patient's name is record content, which the log does not hold.
            self[.name] = nil
            self[.asPatient] = patient
        }
    }
}

extension ServiceGrant {
    fileprivate var posts: [(role: String, organisation: String?)] {
        var posts: [(role: String, organisation: String?)] = []
        for mode in demographics { posts.append(("pds.\(mode.rawValue)", nil)) }
        for role in summaries { posts.append(("scr.\(role.rawValue)", nil)) }
        for locator in locators {
            posts.append(("nrl.\(locator.side.rawValue)", locator.organisation))
        }
        for role in prescriptions {
            switch role {
            case .prescriber(let code): posts.append(("eps.prescriber", code))
            case .dispenser(let code): posts.append(("eps.dispenser", code))
            case .tracker: posts.append(("eps.tracker", nil))
            }
        }
        return posts
    }
}
