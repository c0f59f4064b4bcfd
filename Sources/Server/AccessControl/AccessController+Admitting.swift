import AccessModel
import Cryptography
import Primitives
import RecordModel
import StoreAPI
import Telemetry

extension AccessController {
    /// The policy for a request that arrives now; nil if the request must wait for `confirm`.
    func snapshot(for entry: EntryPoint) -> PolicySnapshot? {
        let (snapshot, isLeased) = cache.current()
        return isLeased || entry.worksWithoutQuorum ? snapshot : nil
    }

    /// Decides at once. Denials are audited.
    ///
    /// - Parameters:
    ///   - verdict: on an identity provider's token, which replaces `credentials`.
    ///   - bytes: the size of the request.
    func admit(
        _ credentials: Credentials, verdict: ProviderCaller.Verdict? = nil, to entry: EntryPoint,
        under snapshot: PolicySnapshot,
        isStream: Bool, bytes: Int, patients: () -> [String] = { [] },
        _ context: RequestContext
    ) -> Result<Admission, AccessDenial> {
        var principal: Principal?
        do throws(AccessDenial) {
            var reservation: Tenants.Reservation?
            if snapshot.isEnabled {
                let known = try identify(credentials, verdict, under: snapshot)
                principal = known
                context.trace?.note { $0.caller = known.name }
                if case .forwarded = credentials {
                    // The request that it is part of has been counted.
                } else {
                    reservation = try tenants.request(by: known, bytes: bytes)
                }
                try known.token?.check(entry, in: context.keyspace)
                if case .duty(let duty) = entry.requirement, !known.privileges.duties.contains(duty)
                {
                    throw .permissionDenied(.duty(duty))
                }
            } else if entry.requirement == .fhir || needsAuthentication(isRemote: context.isRemote)
            {
                // Only an issuer's tokens are valid now: there is no key for the cluster's own.
                if case .token = credentials { throw .invalidToken }
                throw .noCredentials
            }
            return .success(
                Admission(
                    principal, entry: entry, snapshot: snapshot, isStream: isStream,
                    needsAuthentication: isStream
                        && needsAuthentication(isRemote: context.isRemote),
                    reservation: reservation, controller: self))
        } catch {
            var denied = AuditEntry(.denied, actor: principal?.name, operation: entry.name, context)
            denied.patients = patients()
            if principal == nil, case .certificate(let name) = credentials {
                denied.detail = "certificate \(name)"
            }
            record(error, denied)
            return .failure(error)
        }
    }

    private func identify(
        _ credentials: Credentials, _ verdict: ProviderCaller.Verdict?,
        under snapshot: PolicySnapshot
    ) throws(AccessDenial) -> Principal {
        if let verdict {
            guard case .success(let token) = verdict, let principal = snapshot.principal(of: token)
            else { throw .invalidToken }
            return principal
        }
        switch credentials {
        case .missing: throw .noCredentials
        case .token(let token):
            guard let principal = tokens.verify(token, under: snapshot, nowSeconds: nowSeconds)
            else { throw .invalidToken }
            return principal
        case .certificate(let name):
            guard let principal = snapshot.principal(named: name) else {
                throw .permissionDenied(.certificateUser)
            }
            return principal
        case .forwarded(let identity):
            guard let principal = snapshot.principal(identity: identity) else {
                throw .invalidToken
            }
            return principal
        }
    }

    /// The steps between the admission of an administrative request and its method: the approval, then the audit
    /// entry.
    ///
    /// - Parameter content: the request's bytes, which an approval signs.
    func prepare(
        _ admission: Admission, _ entry: EntryPoint, summary: String, content: Bytes,
        _ context: RequestContext
    ) async -> Result<AuditEntry?, AccessDenial> {
        guard let actor = admission.principal?.name else { return .success(nil) }
        var record = AuditEntry(.request, actor: actor, operation: entry.name, context)
        record.detail = summary
        if entry.requirement == .fhir { record.keys = [.key(content)] }
        do throws(AccessDenial) {
            guard !audit.isFull || entry.worksWithoutQuorum else { throw .auditUnavailable }
            if entry.needsApproval, admission.snapshot.policy.twoPerson.isEnabled {
                record.outcome =
                    "approved by " + (try await useApproval(of: record, content: content, entry))
                admission.markApproved()
            }
        } catch {
            record.kind = .denied
            self.record(error, record)
            return .failure(error)
        }
        guard entry.auditing == .durable else {
            audit.append(record)
            return .success(record)
        }
        if await audit.appendDurably(record) { return .success(record) }
        (record.kind, record.outcome) = (.result, AccessDenial.auditUnavailable.code)
        audit.append(record)
        return .failure(.auditUnavailable)
    }

    /// - Returns: the approver.
    private func useApproval(of record: AuditEntry, content: Bytes, _ entry: EntryPoint)
        async throws(AccessDenial)
        -> String
    {
        do {
            let request = ApprovalRequest(
                cluster: store.cluster.rawValue, actor: record.actor, operation: record.operation,
                keyspace: Self.perKeyspace.contains(where: record.operation.hasPrefix)
                    ? record.keyspace.name : "all",
                summary: String(
                    decoding: record.detail.utf8.prefix(Self.summaryBytesMax), as: UTF8.self),
                contentDigest: try Crypto.sha256(content))
            // An approver must see all of what they sign.
            guard record.detail.utf8.count <= Self.summaryBytesMax,
                content.count <= Self.summaryBytesMax || entry.isFingerprinted
            else {
                throw AccessDenial.permissionDenied(
                    .approvalOfLargeRequest(bytesMax: Self.summaryBytesMax))
            }
            let digest = try Crypto.sha256(request.encoded)
            var approver = ""
            try await update { policy in
                guard
                    let name = policy.twoPerson.use(
                        requestDigest: digest, by: record.actor, at: now)
                else {
                    throw AccessDenial.approvalRequired(Base64.url.encode(request.encoded))
                }
                approver = name
            }
            return approver
        } catch {
            throw error as? AccessDenial ?? .policyUnconfirmed
        }
    }

    /// The other requests that need an approval concern the whole cluster, whatever their metadata says.
    private static let perKeyspace = [
        "KV/", "Records/", "Maintenance/Snapshot", "FHIR/", "Transfer/",
    ]
    /// The error that carries it must fit in gRPC's usual 8 KiB of trailers.
    private static let summaryBytesMax = 4_096

    var now: UTCTime { UTCTime(microseconds: store.clockMicroseconds) }

    // MARK: FHIR

    private static let fhir = EntryPoint(.fhir, name: "FHIR")

    /// Admits a request to the FHIR port.
    ///
    /// - Parameters:
    ///   - external: the actor of a bearer token from the identity provider, which replaces `credentials`.
    ///   - patients: those that the request names, for the entry of a denial.
    package func admitToFHIR(
        _ credentials: Credentials, external: Result<String, AccessDenial>?,
        under standing: Standing,
        bytes: Int, patients: () -> [String] = { [] }, _ context: @autoclosure () -> RequestContext
    ) throws(AccessDenial) -> Admission {
        let snapshot: PolicySnapshot = standing.snapshot
        guard let verified = external else {
            return try admit(
                credentials, to: Self.fhir, under: snapshot, isStream: false, bytes: bytes,
                patients: patients, context()
            ).get()
        }
        do throws(AccessDenial) {
            let actor = try verified.get()
            if snapshot.lockedSubjects.contains(actor) { throw .invalidToken }
            let principal = Principal(
                name: actor, generation: 0, privileges: Privileges(),
                limits: snapshot.limits(of: actor))
            return Admission(
                principal, entry: Self.fhir, snapshot: snapshot, isStream: false,
                reservation: try tenants.request(by: principal, bytes: bytes), controller: self)
        } catch {
            var denied = AuditEntry(
                .denied, actor: try? verified.get(), operation: Self.fhir.name, context())
            denied.patients = patients()
            record(error, denied)
            throw error
        }
    }

    package var isAuditFull: Bool { audit.isFull }

    /// Applies the two-person rule to `$expunge`, and audits it before it runs.
    package func prepareExpunge(
        of resource: String, _ admission: Admission, _ context: RequestContext
    ) async -> AccessDenial? {
        var entry = EntryPoint(.fhir, name: "FHIR/$expunge")
        (entry.auditing, entry.needsApproval) = (.durable, true)
        guard
            case .failure(let denial) = await prepare(
                admission, entry, summary: resource, content: Bytes(resource.utf8), context)
        else { return nil }
        return denial
    }
}
