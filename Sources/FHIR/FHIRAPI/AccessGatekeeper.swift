import AccessControl
import AccessModel
import BearerTokens
import FHIRDatabase
import FHIRServer
import NIOCore
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import Telemetry
import WireProtocol

/// Puts one FHIR base behind the cluster's access control. A caller has either a JWT from the identity provider, or a
/// login token of one of the cluster's users.
package final class AccessGatekeeper: FHIRGatekeeper {
    /// What a body without a declared length counts for among a user's bytes in flight.
    private static let chunkedBodyBytes = 1 << 20

    private let access: AccessController
    private let verifier: BearerVerifier?
    private let keyspace: KeyspaceID

    package init(access: AccessController, verifier: BearerVerifier?, keyspace: KeyspaceID = .fhir)
    {
        self.keyspace = keyspace
        self.access = access
        self.verifier = verifier
    }

    /// Without authentication, the audit log knows a caller by its address.
    private var open: FHIRAdmission {
        let audits: (reads: Bool, writes: Bool) = access.auditing(of: keyspace)
        return FHIRAdmission(
            actor: nil, grant: .unrestricted, auditsReads: audits.reads, auditsWrites: audits.writes
        )
    }

    /// A write is recorded after it is applied, so this is the last moment to refuse it.
    private func unlessAuditIsFull(_ admission: FHIRAdmission, _ request: FHIRAdmissionRequest)
        -> Result<FHIRAdmission, FHIRDenial>
    {
        guard admission.auditsWrites, access.isAuditFull, request.method != "GET" else {
            return .success(admission)
        }
        access.countDenial(AccessDenial.auditUnavailable.code)
        return .failure(FHIRDenial(.auditUnavailable))
    }

    private func admitWithoutToken(_ request: FHIRAdmissionRequest) -> Result<
        FHIRAdmission, FHIRDenial
    > {
        access.needsAuthentication(isRemote: request.isProxied || request.peer?.isLocal == false)
            ? .failure(
                FHIRDenial(
                    .forbidden,
                    "Authentication is off, so this base is served only to a member's own host. Run spinectl auth enable there"
                )) : unlessAuditIsFull(open, request)
    }

    package func admitAtOnce(_ request: FHIRAdmissionRequest) -> Result<FHIRAdmission, FHIRDenial>?
    {
        guard access.identifiesFHIRCallers else { return admitWithoutToken(request) }
        guard let standing = access.leasedStanding else { return nil }
        let token: String? = request.bearerToken
        guard let token, Credentials.isJWT(token) else {
            return admit(request, token: token, verified: nil, under: standing)
        }
        guard let claims = verifier?.known(token, base: keyspace.name) else { return nil }
        Self.trace(claims)
        return admit(request, token: token, verified: .success(claims), under: standing)
    }

    package func admit(_ request: FHIRAdmissionRequest) async -> Result<FHIRAdmission, FHIRDenial> {
        guard access.identifiesFHIRCallers else { return admitWithoutToken(request) }
        let token = request.bearerToken
        var verified: Result<VerifiedToken, BearerError>?
        if let token, Credentials.isJWT(token) {
            guard let verifier else {
                access.countDenial(AccessDenial.invalidToken.code)
                return .failure(
                    FHIRDenial(
                        .unauthenticated,
                        "This node accepts no JWTs, because it was started without --fhir-jwks or --fhir-issuers-file"
                    ))
            }
            verified = await verifier.verify(token, base: keyspace.name)
        }
        if case .failure(let error) = verified, error.isUnavailable {
            access.countDenial(AccessController.issuerUnavailable)
            return .failure(FHIRDenial(.unavailable, error.description))
        }
        if case .success(let claims) = verified { Self.trace(claims) }
        do {
            guard let standing = try await access.standing() else {
                return admitWithoutToken(request)
            }
            return admit(request, token: token, verified: verified, under: standing)
        } catch {
            return .failure(FHIRDenial(error))
        }
    }

    private static func trace(_ claims: VerifiedToken) {
        // The subject of such a token can be the patient.
        RequestTrace.current?.note {
            $0.caller = claims.grant.patient == nil ? claims.actor : "patient-token"
        }
    }

    /// - Parameter verified: nil unless the token is a JWT.
    private func admit(
        _ request: FHIRAdmissionRequest, token: String?,
        verified: Result<VerifiedToken, BearerError>?, under standing: AccessController.Standing
    ) -> Result<FHIRAdmission, FHIRDenial> {
        // A JWT's caller needs it only for a denial. Only the cluster's own users are still to be named in the trace.
        func context() -> RequestContext {
            RequestContext(
                HTTPRequestOrigin(
                    peer: request.peer, requestID: request.requestID,
                    trace: verified == nil ? RequestTrace.current : nil), keyspace: keyspace)
        }
        let bytes =
            request.declaredBodyBytes ?? (request.method == "GET" ? 0 : Self.chunkedBodyBytes)
        let admitted: Admission
        do {
            admitted = try access.admitToFHIR(
                token.map(Credentials.token) ?? .missing,
                external: verified?.map(\.actor).mapError { _ in .invalidToken },
                under: standing, bytes: bytes, patients: request.patients, context())
        } catch {
            if case .failure(let cause) = verified, error == .invalidToken {
                return .failure(FHIRDenial(.unauthenticated, cause.description))
            }
            return .failure(FHIRDenial(error))
        }
        guard let principal = admitted.principal else { return .success(open) }
        let (reads, writes): (Bool, Bool) = admitted.auditing(of: keyspace)
        let claims: VerifiedToken? = try? verified?.get()
        let grant: SMARTGrant = claims?.grant ?? SMARTGrant(principal.privileges, in: keyspace)
        let roles: Set<String> = claims == nil ? admitted.roles : []
        var detail: AuditDetail =
            if let claims, roles.isEmpty, request.statedOrganisation == nil {
                claims.caller
            } else {
                AuditDetail(
                    claimed: claims?.parties, roles: roles, grant,
                    statedOrganisation: request.statedOrganisation)
            }
        if let role = request.statedRole { detail[.statedRole] = role }
        let admission = FHIRAdmission(
            actor: principal.name, grant: grant, auditsReads: reads, auditsWrites: writes,
            policy: standing.enforcesRecordPolicy ? .enforced : .counting,
            isClusterUser: claims == nil, auditDetail: detail, ticket: admitted)
        return unlessAuditIsFull(admission, request)
    }

    package func policyMode() async -> Result<RecordPolicy.Mode, FHIRDenial> {
        do {
            guard let standing = try await access.standing() else { return .success(.off) }
            return .success(standing.enforcesRecordPolicy ? .enforced : .counting)
        } catch {
            return .failure(FHIRDenial(error))
        }
    }

    package func authorizeExpunge(_ admission: FHIRAdmission, resource: String) async -> FHIRDenial?
    {
        guard let ticket = admission.ticket as? Admission else { return nil }
        return await access.prepareExpunge(of: resource, ticket, currentContext).map(
            FHIRDenial.init)
    }

    /// A JWT's scopes were stored with the Subscription. The cluster cannot learn that the provider has withdrawn them.
    package func admitNotification(for owners: [String], needing right: SubscriptionRight?) async
        -> Result<
            FHIRAdmission, FHIRDenial
        >
    {
        let standing: AccessController.Standing?
        do { standing = try await access.standing() } catch { return .failure(FHIRDenial(error)) }
        guard let standing else { return .success(open) }
        guard let creator = owners.first else {
            return .failure(
                FHIRDenial(
                    .forbidden,
                    "The Subscription was written while authentication was off, so it has no owner. "
                        + "Write it again with a token to resume its notifications"))
        }
        func suffices(_ privileges: Privileges) -> Bool {
            right.map { $0.isHeld(by: privileges.services) }
                ?? privileges.readable(in: keyspace).isEverything
        }
        let lack = right.map { "no longer has the scope or role \($0)" }
        for owner in owners {
            let mayRead =
                owner.hasPrefix("jwt:")
                ? verifier?.knows(actor: owner, base: keyspace.name) == true
                    && !standing.isLocked(subject: owner)
                : standing.privileges(of: owner).map(suffices) == true
            guard mayRead else {
                return .failure(
                    FHIRDenial(
                        .forbidden,
                        "The Subscription's owner \(owner) \(lack ?? "may no longer read this base"). "
                            + "Restore that permission, or replace the Subscription"))
            }
        }
        return .success(
            FHIRAdmission(
                actor: creator, grant: .nothing, auditsReads: standing.auditsReads(of: keyspace)))
    }

    package func record(_ event: FHIRAuditEvent, _ admission: FHIRAdmission) async -> FHIRDenial? {
        let kind: AuditEntry.Kind = event.isDenied ? .denied : event.isWrite ? .write : .read
        var entry = AuditEntry(
            kind, actor: admission.actor ?? "", operation: "FHIR/" + event.interaction,
            keyspace: keyspace)
        if let caller = FHIRCaller.current {
            entry.address = StoreAPI.Caller(peer: caller.peer).address ?? ""
            entry.requestID = caller.requestID ?? ""
        }
        entry.outcome =
            event.isDenied
            ? AccessDenial.permissionDenied(.method).code
            : event.status == 200 ? "200" : event.status.description
        (entry.keys, entry.patients) = (
            event.resources.map { .key(Bytes($0.utf8)) }, event.patients
        )
        if let destination = event.destination { entry.address = destination }
        var detail = admission.auditDetail
        detail[.reason] = event.overrideReason
        (detail.omission, detail[.emergency]) = (event.omission, event.emergencyReason)
        detail[.overrides] = event.overrides.isEmpty ? nil : event.overrides.joined(separator: ",")
        (entry.detail, entry.uses) = (detail.text, event.uses)
        let isAudited = event.isWrite ? admission.auditsWrites : admission.auditsReads
        if event.isDenied, isAudited, !entry.patients.isEmpty, !access.isAuditFull {
            // Other denials are cut short and counted together, which would lose these patients.
            access.countDenial(entry.outcome)
            access.audit.append(entry)
        } else if event.isDenied {
            access.record(denied: entry)
        } else if event.isWrite || !access.isAuditFull {
            access.audit.append(entry)
            guard access.audit.mustWait, await !access.audit.mayRespond() else { return nil }
            access.countDenial(AccessDenial.auditUnavailable.code)
            return event.isWrite
                ? FHIRDenial(.unrecorded, "the audit log cannot be written")
                : FHIRDenial(.auditUnavailable)
        } else {
            access.countDenial(AccessDenial.auditUnavailable.code)
            return FHIRDenial(.auditUnavailable)
        }
        return nil
    }

    package func subject(
        _ id: String, related: Set<String>, withKeys: Bool, _ admission: FHIRAdmission
    ) async
        -> Result<AuditSubject, FHIRDenial>
    {
        // The cluster's auditors can read the whole log. A token's scope holds only where it was issued for.
        let isAuditor: Bool =
            (admission.ticket as? Admission)?.principal?.privileges.duties.contains(.audit) == true
        do {
            return .success(
                try await access.auditSubject(
                    id, in: keyspace, among: isAuditor ? nil : related, withKeys: withKeys))
        } catch {
            return .failure(
                FHIRDenial(.unavailable, "The patient cannot be looked up: \(error.message)"))
        }
    }

    package func entries(
        matching filter: AuditFilter, before end: LoggedEntry.Position?, limit: Int
    )
        async -> Result<LoggedEntries, FHIRDenial>
    {
        do {
            return .success(
                try await access.newestEntries(matching: filter, before: end, limit: limit))
        } catch  where error == .tooManyRequests {
            return .failure(
                FHIRDenial(
                    .throttled(retryAfterSeconds: 1),
                    "Too many searches of the audit log are running"))
        } catch {
            return .failure(
                FHIRDenial(.unavailable, "The audit log cannot be searched: \(error.message)"))
        }
    }

    private var currentContext: RequestContext {
        let caller = FHIRCaller.current
        return RequestContext(
            HTTPRequestOrigin(peer: caller?.peer, requestID: caller?.requestID), keyspace: keyspace)
    }
}

extension SMARTGrant {
    /// Searches and references cross key ranges, so only a permission for the whole keyspace counts.
    fileprivate init(_ privileges: Privileges, in keyspace: KeyspaceID) {
        let writes = privileges.writable(in: keyspace).isEverything
        // The role `expunge` names no keyspace, so it must not reach into a service's base by itself.
        self.init(
            reads: privileges.readable(in: keyspace).isEverything,
            writes: writes,
            mayExpunge: privileges.duties.contains(.expunge) && (writes || !keyspace.isPlaced))
        services = privileges.services
        readsAuditLog = privileges.duties.contains(.audit)
    }
}

extension FHIRDenial {
    fileprivate init(_ denial: AccessDenial) {
        switch denial {
        case .noCredentials:
            self.init(.unauthenticated, "Send an access token as Authorization: Bearer TOKEN")
        case .invalidToken: self.init(.unauthenticated, "The token is invalid or has expired")
        case .permissionDenied(let right): self.init(.forbidden, "Permission denied: \(right)")
        case .throttled(let limit, _): self.init(.throttled(retryAfterSeconds: 1), limit)
        case .approvalRequired, .secretKeys: self.init(.forbidden, EtcdError(denial).message)
        case .auditUnavailable: self.init(.unavailable, "The audit log cannot be written")
        case .overloaded: self.init(.unavailable, RecordServiceError.overloadReason)
        case .policyUnconfirmed:
            self.init(.unavailable, "No quorum has confirmed the users and roles")
        }
    }
}
