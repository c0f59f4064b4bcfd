import AccessModel
import Cryptography
import Logging
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import Synchronization
import WireProtocol

/// Authenticates, limits and audits the requests of all APIs (docs/security.md). It admits a request to its entry
/// point, and `SecuredStore` then checks what the request does.
package final class AccessController: Sendable {
    private static let pollInterval: Duration = .milliseconds(200)
    /// Longer than an election.
    private static let unconfirmedStreamsMax: Duration = .seconds(10)

    package let network: OriginPolicy.Network
    /// An identity provider is configured, so FHIR needs its tokens even while authentication is off.
    package let hasIssuer: Bool
    package let audit: AuditWriter
    package let auditReplicas: AuditReplicas
    /// Without access control.
    let store: any Store
    let cache: PolicyCache
    let tokens: Tokens
    let passwords: Passwords
    let tenants = Tenants()
    let logger: Logger
    let summaryKeys: KeySet
    /// By reason.
    let denials = Mutex<[String: UInt64]>([:])
    let logins = Atomic(0)
    let exposedKeys = Atomic(0)
    let keyOverrides = Atomic(0)
    let unenforcedKeyRequests = Atomic(0)
    /// In flight.
    let auditSearches = Atomic(0)
    private let streams = Mutex<[ObjectIdentifier: Admission]>([:])
    private let tasks = Mutex<[Task<Void, Never>]>([])

    /// - Parameters:
    ///   - summaryPrefix: of the keys in a FHIR base whose records a patient can opt out of.
    ///   - journal: nil keeps queued audit entries in memory only.
    ///   - connections: to each member's server for forwarded calls.
    package init(
        store: any Store, tokenIdleSeconds: UInt64, summaryPrefix: String,
        network: OriginPolicy.Network = .closed, hasIssuer: Bool = false,
        journal: AuditJournal? = nil,
        connections: @escaping @Sendable (NodeID) -> RPCClient? = { _ in nil }, logger: Logger
    ) throws(CryptoError) {
        (self.network, self.hasIssuer) = (network, hasIssuer)
        self.store = store
        self.logger = logger
        summaryKeys = KeySet([.prefix(Bytes(summaryPrefix.utf8))])
        cache = PolicyCache(store: store)
        tokens = Tokens(idleSeconds: tokenIdleSeconds)
        passwords = try Passwords()
        auditReplicas = AuditReplicas(store: store, connections: connections, logger: logger)
        audit = AuditWriter(replicas: auditReplicas, cache: cache, journal: journal, logger: logger)
    }

    package var isEnabled: Bool { cache.isEnabled }
    /// Whether FHIR requests need a token.
    package var identifiesFHIRCallers: Bool { hasIssuer || isEnabled }
    package var authentication: OriginPolicy.Authentication {
        if isEnabled { return .on }
        return cache.wasConfirmed && store.status(of: .system)?.leader != nil ? .off : .unknown
    }
    /// Authentication is off, as a quorum has confirmed, or as this member had applied before it lost the quorum.
    var isKnownOpen: Bool {
        !isEnabled
            && (cache.wasConfirmed || cache.hasLoaded && store.status(of: .system)?.leader == nil)
    }
    /// As this member has applied it.
    package var policy: Policy { cache.snapshot.policy }
    var nowSeconds: UInt64 { store.clockMicroseconds / 1_000_000 }

    /// Whether a caller must not be served while authentication is off. The listener that it reached has checked
    /// this (`OriginPolicy`), but `auth disable` may have been applied since, or here before there.
    package func needsAuthentication(isRemote: @autoclosure () -> Bool) -> Bool {
        network == .closed && isRemote()
    }

    // MARK: Start and stop

    /// Call it before any listener opens.
    package func start() async {
        cache.onChange { [weak self] in self?.review(under: $0) }
        _ = await cache.reload()
        if let failure = audit.journal?.failure {
            logger.error(
                "audited requests will wait for the audit log; free disk space and restart this member",
                metadata: ["cause": "\(failure)"])
        }
        if let gap = audit.journal?.remains.gap {
            logger.warning("the audit log has a gap", metadata: ["gap": "\(gap)"])
        }
        let started = [
            Task { await audit.run() }, Task { await followPolicy() }, Task { await confirmOnce() },
            Task { await watchExposedKeys() }, Task { await watchRemovals() },
        ]
        tasks.withLock { $0 = started }
    }

    /// Call it after the listeners have closed, and before the node stops.
    package func stop() async {
        if await !audit.drain(within: .seconds(2)) {
            logger.warning(
                "audit entries remain in the journal until this member starts again",
                metadata: ["bytes": "\(audit.queuedBytes)"])
        }
        do { try audit.journal?.close() } catch {
            logger.error("failed to sync the audit journal", metadata: ["cause": "\(error)"])
        }
        for task in tasks.withLock(\.self) { task.cancel() }
    }

    private func followPolicy() async {
        var seen: Revision?
        var hasWarned = false
        var changes = ChangeFollower(store.changes, atMostEvery: Self.pollInterval)
        var (isPending, hasLeasedStreams) = (true, false)
        // A change of the policy is notified. Only the expiry of the streams' lease needs a timer.
        while await changes.next(
            isPending: isPending, fallback: hasLeasedStreams ? PolicyCache.lease : nil)
        {
            let revision = store.revision(of: .system)
            if revision != seen, await cache.reload() { seen = revision }
            hasLeasedStreams = isEnabled && streams.withLock { !$0.isEmpty }
            if hasLeasedStreams { renewLeaseOfStreams() }
            let wasConfirmed = cache.wasConfirmed
            isPending = revision != seen || !wasConfirmed
            let isOpen = wasConfirmed && !cache.isEnabled
            if isOpen, !hasWarned {
                logger.warning(
                    "authentication is off: any client that is served may read and change every record (spinectl auth enable)",
                    metadata: ["other-hosts": "\(network)"]
                )
            }
            hasWarned = isOpen
        }
    }

    private func confirmOnce() async {
        while case .failure = await cache.confirm(),
            (try? await Task.sleep(for: Self.pollInterval)) != nil
        {}
    }

    // MARK: Streams

    func opened(_ admission: Admission) {
        let isFirst = streams.withLock { streams in
            streams[ObjectIdentifier(admission)] = admission
            return streams.count == 1
        }
        // `followPolicy` sleeps while there is no stream.
        if isFirst, isEnabled { store.changes.notify() }
        // The policy may have changed since the admission.
        review(admission, under: cache.snapshot)
    }

    func closed(_ admission: Admission) {
        streams.withLock { $0[ObjectIdentifier(admission)] = nil }
    }

    /// A watch or feed sends without being asked, so it must not outlast the lease for long either.
    private func renewLeaseOfStreams() {
        if !cache.current().isLeased { cache.confirmUnlessInFlight() }
        guard cache.age > Self.unconfirmedStreamsMax else { return }
        for admission in streams.withLock({ Array($0.values) }) {
            admission.stream.withLock(\.end)?(RPCStatus(EtcdError.noLeader))
        }
    }

    private func review(under snapshot: PolicySnapshot) {
        for admission in streams.withLock({ Array($0.values) }) {
            review(admission, under: snapshot)
        }
    }

    /// Ends a stream, or those of its watchers, that the policy no longer allows.
    func review(_ admission: Admission, under snapshot: PolicySnapshot) {
        guard snapshot.isEnabled || admission.needsAuthentication else { return }
        let stream = admission.stream.withLock(\.self)
        guard snapshot.isEnabled, let before = admission.principal,
            let privileges = snapshot.renewed(before)?.privileges
        else {
            stream.end?(RPCStatus(EtcdError.credentialsChanged))
            return
        }
        var denial = stream.followed.flatMap {
            privileges.denial(reading: [$0.range], in: $0.keyspace)
        }
        if case .duty(let duty) = admission.entry.requirement {
            denial = privileges.duties.contains(duty) ? nil : .permissionDenied(.duty(duty))
        }
        if let denial {
            stream.end?(RPCStatus(EtcdError(denial)))
        } else {
            stream.watchers?.review(privileges)
        }
    }

    /// Audits what the cluster has done by itself.
    package func record(decision operation: String, in keyspace: KeyspaceID, _ detail: String) {
        guard isEnabled else { return }
        var entry = AuditEntry(
            .result, actor: "", operation: "Cluster/\(operation)", keyspace: keyspace)
        (entry.outcome, entry.detail) = ("ok", detail)
        audit.append(entry)
    }

    // MARK: Denials

    package func record(_ denial: AccessDenial, _ entry: AuditEntry) {
        var entry = entry
        entry.outcome = denial.code
        // These are the cluster's faults, and the log could not take them anyway.
        record(
            denied: entry,
            isAudited: ![.auditUnavailable, .policyUnconfirmed, .overloaded].contains(denial))
    }

    package func record(denied entry: AuditEntry, isAudited: Bool = true) {
        countDenial(entry.outcome)
        var bounded = entry
        bounded.keys = Array(entry.keys.prefix(4))
        bounded.patients = Array(entry.patients.prefix(4))
        if bounded.patients != entry.patients {
            var detail = AuditDetail(of: entry)
            detail.omission = "this denial names only the first four"
            bounded.detail = detail.text
        }
        if isAudited { audit.append(denial: bounded) }
    }
}
