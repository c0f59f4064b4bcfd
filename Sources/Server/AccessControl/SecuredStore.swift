import AccessModel
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

/// The store that the APIs use. Once authentication is on, it refuses every operation of a request that was not
/// admitted, and every key that the caller's roles do not cover.
package final class SecuredStore: Store {
    /// Who an operation is done for.
    enum Authority {
        /// Authentication is off.
        case open
        /// It was off when this member last knew, which no quorum has confirmed since the start.
        case unconfirmed
        /// The entry point's own permission covers the operation.
        case method(actor: String)
        case keys(Principal, Admission, PolicySnapshot)
    }

    let controller: AccessController
    let store: any Store

    package init(_ controller: AccessController) {
        self.controller = controller
        store = controller.store
    }

    func authority(_ context: RequestContext) throws(AccessDenial) -> Authority {
        guard controller.isEnabled else {
            // An issuer's token names the author of the request's writes.
            if controller.hasIssuer, let admission = context.ticket as? Admission,
                admission.entry.requirement == .fhir, let principal = admission.principal
            {
                return .method(actor: principal.name)
            }
            return controller.cache.wasConfirmed ? .open : .unconfirmed
        }
        guard let admission = context.ticket as? Admission, let principal = admission.principal
        else {
            throw .noCredentials
        }
        switch admission.entry.requirement {
        case .duty: return .method(actor: principal.name)
        case .fhir where context.keyspace.isFHIR: return .method(actor: principal.name)
        case .fhir, .anyone, .user: throw .permissionDenied(.method)
        case .keys where !admission.isStream: return .keys(principal, admission, admission.snapshot)
        case .keys:
            let snapshot = controller.cache.snapshot
            guard let current = snapshot.renewed(principal) else { throw .invalidToken }
            return .keys(current, admission, snapshot)
        }
    }

    /// The ticket of a key-value request to a FHIR base while authentication is off. It is audited by its address.
    func anonymousAccess(_ context: RequestContext) -> Admission? {
        guard context.keyspace.isFHIR, let admission = context.ticket as? Admission,
            admission.principal == nil, admission.entry.requirement == .keys
        else { return nil }
        return admission
    }

    /// An authenticated request whose method has the authority.
    func isForDuty(_ context: RequestContext) -> Bool {
        guard let admission = context.ticket as? Admission, case .duty = admission.entry.requirement
        else { return false }
        return admission.principal != nil
    }

    /// Audits the denial.
    func denied(_ denial: AccessDenial, _ keys: [KeyRange], _ context: RequestContext) -> NodeError
    {
        let admission = context.ticket as? Admission
        var entry = AuditEntry(
            .denied, actor: admission?.principal?.name, operation: admission?.entry.name ?? "",
            context)
        entry.keys = keys
        controller.record(denial, entry)
        return .denied(denial)
    }

    /// For an `unconfirmed` operation: authentication may have been enabled while this member was down. The request's
    /// credentials were then never examined, so the client is told to try again.
    func whenConfirmedOpen(_ completion: @escaping @Sendable (NodeError?) -> Void) {
        controller.cache.confirm { result in
            switch result {
            case .success(let snapshot):
                completion(snapshot.isEnabled ? .denied(.policyUnconfirmed) : nil)
            case .failure(let error): completion(error)
            }
        }
    }

    // MARK: The member

    package var cluster: ClusterID { store.cluster }
    package var member: NodeID { store.member }
    package var limits: StoreLimits { store.limits }
    package var leaseSecondsMin: Int64 { store.leaseSecondsMin }
    package var takesReads: Bool { store.takesReads }
    package var takesWrites: Bool { store.takesWrites }
    package var changes: ChangeSignal { store.changes }
    package func progress(of keyspace: KeyspaceID) -> ChangeSignal { store.progress(of: keyspace) }
    package func status(of keyspace: KeyspaceID) -> GroupStatus? { store.status(of: keyspace) }
    package func revision(of keyspace: KeyspaceID) -> Revision? { store.revision(of: keyspace) }
    package func watchableRevision(of keyspace: KeyspaceID) -> Revision? {
        store.watchableRevision(of: keyspace)
    }
    package func isTrusted(_ keyspace: KeyspaceID) -> Bool { store.isTrusted(keyspace) }

    // MARK: Leases

    package func keepAlive(
        _ lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Int64?, NodeError>) -> Void
    ) {
        do throws(NodeError) {
            store.keepAlive(lease, try authorized(reading: [], context), completion: completion)
        } catch {
            completion(.failure(error))
        }
    }

    package func timeToLive(
        of lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<(left: Int64, granted: Int64)?, NodeError>) -> Void
    ) {
        whenReadable(context, needsQuorum: true) { [store] error in
            if let error { return completion(.failure(error)) }
            store.timeToLive(of: lease, context, completion: completion)
        }
    }

    // MARK: Streams

    package func watch(
        _ subscriber: any WatchSubscriber, needsLeader: Bool, _ context: RequestContext
    ) -> any WatchSession {
        let admission = context.ticket as? Admission
        // The controller ends such a stream when authentication is enabled.
        if admission != nil, admission?.principal == nil, context.keyspace != .system,
            !context.keyspace.isFHIR
        {
            return store.watch(subscriber, needsLeader: needsLeader, context)
        }
        let watch = SecuredWatch(subscriber, keyspace: context.keyspace, cache: controller.cache) {
            [self] range in
            Result { () throws(AccessDenial) in try check(reading: [range], isWatch: true, context)
            }
        } policyChanged: { [controller] in
            if let admission { controller.review(admission, under: controller.cache.snapshot) }
        } whenAudited: { [self] completion in
            waitsForAudit(reading: context.keyspace) ? whenAudited(completion) : completion(nil)
        }
        watch.attach(store.watch(watch, needsLeader: needsLeader, context))
        admission?.stream.withLock { $0.watchers = watch }
        return watch
    }

    /// An observer learns only that something has changed, and reads it with its own context.
    package func add(observer: any ChangeObserver, _ context: RequestContext) -> Bool {
        store.add(observer: observer, context)
    }
    package func remove(observer: any ChangeObserver, _ context: RequestContext) {
        store.remove(observer: observer, context)
    }
    package func add(stream: any RequestStream, _ context: RequestContext) -> Bool {
        store.add(stream: stream, context)
    }
    package func remove(stream: any RequestStream, _ context: RequestContext) {
        store.remove(stream: stream, context)
    }

    // MARK: The process's log

    package func auditRequest(_ operation: String, _ context: RequestContext) {
        store.auditRequest(operation, context)
    }

    package func auditRefusal(
        _ operation: String, because reason: String, _ context: RequestContext
    ) {
        store.auditRefusal(operation, because: reason, context)
    }
}
