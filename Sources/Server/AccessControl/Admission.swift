import AccessModel
import NIOCore
import RPC
import RecordModel
import StoreAPI
import Synchronization

/// The ticket of a request that access control has admitted.
package final class Admission: RPCCallObserver, RevertAuthority, NamedCaller {
    /// What an open stream depends on.
    struct Stream {
        /// Ends the stream.
        var end: (@Sendable (RPCStatus) -> Void)?
        /// A feed's range, which counts as a watch.
        var followed: (keyspace: KeyspaceID, range: KeyRange, watch: Tenants.Reservation)?
        var watchers: SecuredWatch?
        /// Ends the stream with its identity provider's token.
        var expiry: Scheduled<Void>?
    }

    /// nil while authentication is off.
    package let principal: Principal?
    /// Empty unless the caller is one of the cluster's users.
    package var roles: Set<String> {
        principal.flatMap { snapshot.policy.users[$0.name]?.roles } ?? []
    }
    let entry: EntryPoint
    let snapshot: PolicySnapshot
    /// Each operation of a stream is checked against the policy of that moment, and counts as a request.
    let isStream: Bool
    /// A stream of another host, which ends when authentication is disabled.
    let needsAuthentication: Bool
    let stream = Mutex(Stream())
    /// A scan has queued an entry for the keys that it returns.
    let auditsScans = Atomic(false)
    private let controller: AccessController
    private let reservation: Tenants.Reservation?
    private let approved = Atomic(false)
    /// The entry of an administrative request, until its result is recorded.
    private let request = Mutex<AuditEntry?>(nil)

    init(
        _ principal: Principal?, entry: EntryPoint, snapshot: PolicySnapshot, isStream: Bool,
        needsAuthentication: Bool = false, reservation: Tenants.Reservation?,
        controller: AccessController
    ) {
        self.principal = principal
        self.entry = entry
        self.snapshot = snapshot
        self.isStream = isStream
        self.needsAuthentication = needsAuthentication
        self.reservation = reservation
        self.controller = controller
    }

    package func auditing(of keyspace: KeyspaceID) -> (reads: Bool, writes: Bool) {
        snapshot.auditing(of: keyspace)
    }
    package func auditsReads(of keyspace: KeyspaceID) -> Bool { auditing(of: keyspace).reads }
    package func auditsWrites(of keyspace: KeyspaceID) -> Bool { auditing(of: keyspace).writes }

    var enforcesRecordPolicy: Bool { snapshot.enforcesRecordPolicy }

    package var callerName: String? { principal?.name }

    package var mayMarkRevert: Bool { principal?.privileges.duties.contains(.recover) ?? true }

    var isApproved: Bool { approved.load(ordering: .relaxed) }

    func markApproved() { approved.store(true, ordering: .relaxed) }

    func recorded(_ entry: AuditEntry) { request.withLock { $0 = entry } }

    package var identity: String? { principal?.identity }

    package func responded(_ code: RPCStatusCode) {
        reservation?.release()
        guard entry.auditing != .none, var result = request.withLock({ $0.take() }) else { return }
        (result.kind, result.outcome) = (
            .result, code == .ok ? "ok" : "failed with gRPC status \(code.rawValue)"
        )
        controller.audit.append(result)
    }

    package func callEnded() {
        guard isStream else { return }
        responded(.cancelled)
        controller.closed(self)
        // Released outside the lock.
        let ended: Stream = stream.withLock { stream in
            defer { stream = Stream() }
            return stream
        }
        ended.expiry?.cancel()
    }
}

extension AuditEntry {
    package init(_ kind: Kind, actor: String?, operation: String, _ context: RequestContext) {
        self.init(kind, actor: actor ?? "", operation: operation, keyspace: context.keyspace)
        address = context.caller.address ?? ""
        requestID = context.requestID ?? ""
    }
}
