/// A reason for the server to read without a caller's scopes and record policy (decision 0050).
package enum ServerWork: Int, CaseIterable, Sendable {
    /// Builds or checks derived data: the search index, a base's directory, a write's guards.
    case indexing
    /// Profiles, terminology and search parameters apply to every caller.
    case definitions
    /// Finds whom a record is about, and what protects that person. No caller's scopes may change the result.
    case patientLookup
    /// Finds the facts by which the record policy judges a resource.
    case policyFacts
    /// Replies to another partition's view, which applies its own policy to the reply.
    case partitionLookup
    /// A write must keep the base's rules also for the resources that its caller cannot see.
    case writeCheck
    /// The audit log names the patients of a request, also of a denied one.
    case audit
    /// An operator's replay, revert or review, whose right has been checked.
    case recovery
    /// Removes records whose time has passed.
    case retention
    /// A service applies its own rules of access, and discloses through sealed resources.
    case service
    /// Reads Subscriptions and their cursors. A scan narrows the view to the subscriber.
    case subscriptions
    /// The server was made without a gatekeeper, so it has no callers to tell apart.
    case noGatekeeper
}

/// Decides what a view shows. A view cannot be made without one, and no part of it has a default.
package struct ViewPolicy {
    package enum Audience {
        /// nil means that the scopes, or the record policy, hide nothing from this caller.
        case caller(Confinement?, Screen?)
        case server(ServerWork)
    }

    package enum Holds {
        /// The view shows the stored content.
        case passed
        /// `judge` is called only if the base has holds. If it returns nil, they affect only identities and consents.
        case read(isOptimistic: Bool, judge: () -> Screen.Holds?)
    }

    let audience: Audience
    let holds: Holds

    package init(_ audience: Audience, holds: Holds) {
        (self.audience, self.holds) = (audience, holds)
    }

    /// Shows everything as it is stored.
    package static func server(_ work: ServerWork) -> ViewPolicy {
        ViewPolicy(.server(work), holds: .passed)
    }
}

/// Only these methods change what a view shows.
extension SearchView {
    /// The last step of each initialiser.
    func apply(_ policy: ViewPolicy) throws {
        guard case .read(let isOptimistic, let judge) = policy.holds else {
            return show(to: policy.audience, behind: nil)
        }
        holdReads = try HoldReads.of(self, isOptimistic: isOptimistic)
        show(to: policy.audience, behind: holdReads == nil ? nil : judge())
    }

    /// Turns the server's view into a caller's, for a caller whose grant had to be read first. The holds stay.
    package func narrow(to audience: ViewPolicy.Audience) {
        precondition(confinement == nil && screen?.redacts != true, "the view has a caller already")
        show(to: audience, behind: screen?.holds)
    }

    private func show(to audience: ViewPolicy.Audience, behind holds: Screen.Holds?) {
        if case .caller(let scopes, let policy) = audience {
            (confinement, screen) = (scopes, policy)
        }
        guard let holds else { return }
        screen = screen ?? Screen(redacts: false, guarded: []) { resource, _, _ in resource }
        screen?.holds = holds
    }

    /// Runs `body` without the caller's scopes and screen. Its results must not reach the caller.
    package func asServer<Value>(_ work: ServerWork, _ body: () throws -> Value) rethrows -> Value {
        let outer = confinement.take()
        defer { confinement = outer }
        return try unscreened(body)
    }

    /// Runs `body` under other scopes. The screen stays.
    package func confined<Value>(to other: Confinement, _ body: () throws -> Value) rethrows
        -> Value
    {
        let outer = confinement
        confinement = other
        defer { confinement = outer }
        return try body()
    }

    /// Runs `body` within the caller's scopes, but without the screen.
    package func unscreened<Value>(_ body: () throws -> Value) rethrows -> Value {
        let outer = screen.take()
        defer { screen = outer }
        return try body()
    }
}
