import AccessModel
import Primitives
import RecordModel

/// An authenticated caller.
package final class Principal: Sendable {
    package let name: String
    package let privileges: Privileges
    let generation: UInt64
    let limits: TenantLimits
    /// nil unless the privileges come from an identity provider's token.
    let token: ProviderCaller?

    init(
        name: String, generation: UInt64, privileges: Privileges, limits: TenantLimits,
        token: ProviderCaller? = nil
    ) {
        self.token = token
        self.name = name
        self.generation = generation
        self.privileges = privileges
        self.limits = limits
    }

    /// For `Credentials.forwarded`.
    var identity: String { "\(generation):\(Hex.encode(name.utf8))" }
}

/// One version of the policy, prepared for requests.
final class PolicySnapshot: Sendable {
    static let key = Bytes("auth/policy".utf8)

    let policy: Policy
    /// Of the record; `Revision.none` if there is none.
    let modRevision: Revision
    /// Asking the policy would copy it for each request.
    let enforcesRecordPolicy: Bool
    /// The actors whose identity providers' tokens are refused.
    let lockedSubjects: Set<String>
    /// The users that are not locked.
    private let principals: [String: Principal]
    private let limitsByActor: [String: TenantLimits]
    private let defaultLimits: TenantLimits
    /// By the number of each keyspace that has a setting.
    private let auditSettings: [UInt32: Auditing]

    private struct Auditing {
        let reads: Bool
        let writes: Bool
    }

    init(_ policy: Policy = Policy(), modRevision: Revision = .none) {
        self.policy = policy
        self.modRevision = modRevision
        enforcesRecordPolicy = policy.enforcesRecordPolicy
        lockedSubjects = Set(policy.lockedSubjects)
        var principals: [String: Principal] = [:]
        for (name, user) in policy.users where !user.isLocked {
            principals[name] = Principal(
                name: name, generation: user.generation,
                privileges: Privileges(roles: user.roles, in: policy),
                limits: policy.limits(of: name))
        }
        self.principals = principals
        (limitsByActor, defaultLimits) = (policy.limits, policy.limits(of: ""))
        var auditSettings: [UInt32: Auditing] = [:]
        for keyspace in policy.auditedReads.union(policy.auditedWrites).union(policy.unauditedBases)
        {
            auditSettings[keyspace.rawValue] = Auditing(
                reads: policy.auditsReads(of: keyspace), writes: policy.auditsWrites(of: keyspace))
        }
        self.auditSettings = auditSettings
    }

    /// As `Policy.limits(of:)`.
    func limits(of actor: String) -> TenantLimits { limitsByActor[actor] ?? defaultLimits }

    /// As `Policy.auditsReads` and `Policy.auditsWrites`.
    func auditing(of keyspace: KeyspaceID) -> (reads: Bool, writes: Bool) {
        if let setting = auditSettings[keyspace.rawValue] { return (setting.reads, setting.writes) }
        let isFHIR: Bool = keyspace.isFHIR
        return (isFHIR, isFHIR)
    }

    var isEnabled: Bool { policy.isEnabled }

    /// Compares bytes: a certificate's name must not match by Unicode equivalence, as the Kelvin sign does with K.
    func principal(named name: String) -> Principal? {
        principals[name].flatMap { $0.name.utf8.elementsEqual(name.utf8) ? $0 : nil }
    }

    /// nil if the user's credentials have changed since that generation.
    func principal(named name: String, generation: UInt64) -> Principal? {
        principals[name].flatMap { $0.generation == generation ? $0 : nil }
    }

    /// nil if the subject is locked.
    func principal(of token: ProviderCaller) -> Principal? {
        guard !lockedSubjects.contains(token.actor) else { return nil }
        return Principal(
            name: token.actor, generation: 0,
            privileges: Privileges(roles: token.roles, in: policy),
            limits: policy.limits(of: token.actor), token: token)
    }

    /// A stream's caller with the rights of this version; nil if its credentials are no longer valid.
    func renewed(_ earlier: Principal) -> Principal? {
        if let token = earlier.token { return principal(of: token) }
        return principal(named: earlier.name, generation: earlier.generation)
    }

    func principal(identity: String) -> Principal? {
        let parts = identity.split(separator: ":")
        guard parts.count == 2, let generation = UInt64(parts[0]),
            let name = Hex.decode(String(parts[1]))
        else { return nil }
        return principal(named: String(decoding: name, as: UTF8.self), generation: generation)
    }
}
