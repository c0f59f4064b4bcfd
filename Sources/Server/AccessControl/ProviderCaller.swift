import AccessModel
import NIOCore
import RecordModel
import WireProtocol

/// The caller that an identity provider's token for the records API names (docs/reference/identity-providers.md).
package struct ProviderCaller: Sendable {
    package typealias Verdict = Result<ProviderCaller, EtcdError>
    /// Checks a JWT, and completes on the event loop.
    package typealias Verifier =
        @Sendable (_ token: String, any EventLoop, @escaping @Sendable (Verdict) -> Void) -> Void

    let actor: String
    /// The cluster's roles to which an administrator has mapped the token's claims. None is built in.
    let roles: Set<String>
    let expiry: NIODeadline

    package init(actor: String, roles: Set<String>, expiry: NIODeadline) {
        (self.actor, self.roles, self.expiry) = (actor, roles, expiry)
    }

    /// The keys of a FHIR base are closed whatever the roles allow, because they would go round the issuer's audiences
    /// and scopes.
    func check(_ entry: EntryPoint, in keyspace: KeyspaceID) throws(AccessDenial) {
        guard entry.requirement == .keys, entry.name.hasPrefix("Records/"), !keyspace.isFHIR
        else { throw .permissionDenied(.clusterUser) }
        guard !roles.isEmpty else { throw .permissionDenied(.tokenRole) }
    }
}
