import AccessModel
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// This member's copy of the policy (decision 0035).
///
/// A copy may be used for `lease` after the start of the linearizable read that confirmed it. A change waits for that
/// long before it is acknowledged, so afterwards no member admits a request under the old policy.
final class PolicyCache: Sendable {
    static let lease: Duration = .milliseconds(500)
    private static let leaseNanoseconds = UInt64(lease / .nanoseconds(1))

    typealias Completion = @Sendable (Result<PolicySnapshot, NodeError>) -> Void

    private struct State {
        var snapshot = PolicySnapshot()
        /// When the last successful linearizable read began; nil before the first.
        var confirmedAt: UInt64?
        /// The age in nanoseconds from which a request starts the next confirmation.
        var renewalAge: UInt64 = 0
        /// False if this member's replica of group 0 has never been readable.
        var hasLoaded = false
        var isConfirming = false
        /// They arrived after the read in flight began, so they need the next.
        var waiting: [Completion] = []
        var changed: @Sendable (PolicySnapshot) -> Void = { _ in }
    }

    private let store: any Store
    private let state = Mutex(State())
    private let enabled = Atomic(false)
    private let confirmed = Atomic(false)

    init(store: any Store) { self.store = store }

    func onChange(_ body: @escaping @Sendable (PolicySnapshot) -> Void) {
        state.withLock { $0.changed = body }
    }

    var isEnabled: Bool { enabled.load(ordering: .acquiring) }
    /// A quorum has confirmed the policy at least once since the start.
    var wasConfirmed: Bool { confirmed.load(ordering: .acquiring) }
    var hasLoaded: Bool { state.withLock(\.hasLoaded) }
    var snapshot: PolicySnapshot { state.withLock(\.snapshot) }

    /// Returns the age at which a lease is renewed, in nanoseconds. The rest of it, between a fifth and a half, is
    /// several times as long as the last confirmation took.
    static func renewalAge(afterConfirmationOf nanoseconds: UInt64) -> UInt64 {
        let wanted: UInt64 = 8 * min(nanoseconds, leaseNanoseconds)
        return leaseNanoseconds - min(max(wanted, leaseNanoseconds / 5), leaseNanoseconds / 2)
    }

    /// Starts a confirmation towards the end of the lease, so that steady traffic never waits for one.
    func current() -> (snapshot: PolicySnapshot, isLeased: Bool) {
        let now = enduringNanoseconds()
        let (snapshot, age, renewalAge, isConfirming) = state.withLock { state in
            (
                state.snapshot, state.confirmedAt.map { now - min(now, $0) } ?? .max,
                state.renewalAge, state.isConfirming
            )
        }
        let isLeased = age < Self.leaseNanoseconds
        if isLeased, age > renewalAge, !isConfirming { confirm { _ in } }
        return (snapshot, isLeased)
    }

    /// Since the last confirmation began.
    var age: Duration {
        let confirmedAt = state.withLock(\.confirmedAt) ?? 0
        return .nanoseconds(enduringNanoseconds() - confirmedAt)
    }

    func confirmUnlessInFlight() { if !state.withLock(\.isConfirming) { confirm { _ in } } }

    /// Completes with a policy that was current at some moment after this call.
    func confirm(_ completion: @escaping Completion) {
        let mustStart = state.withLock { state in
            state.waiting.append(completion)
            defer { state.isConfirming = true }
            return !state.isConfirming
        }
        if mustStart { confirmWaiting() }
    }

    func confirm() async -> Result<PolicySnapshot, NodeError> {
        await withCheckedContinuation { continuation in
            confirm { continuation.resume(returning: $0) }
        }
    }

    private func confirmWaiting() {
        let waiting = state.withLock { state in
            state.isConfirming = !state.waiting.isEmpty
            defer { state.waiting = [] }
            return state.waiting
        }
        guard !waiting.isEmpty else { return }
        let began = enduringNanoseconds()
        store.read(.probe(linearizable: true), .system) { [self] found in
            let result = found.flatMap { load($0, confirmedAt: began) }
            for completion in waiting { completion(result) }
            confirmWaiting()
        }
    }

    /// Reads what this member has applied. Returns false if it cannot.
    func reload() async -> Bool {
        let result = await store.value(.probe(linearizable: false), .system) {
            self.load($0, confirmedAt: nil)
        }
        return (try? result.get().get()) != nil
    }

    /// Whether authentication is on in the very state that the reader sees.
    func isEnabled(asSeenBy reader: RecordReader) -> Bool {
        (try? load(reader, confirmedAt: nil).get().isEnabled) ?? true
    }

    private func load(_ reader: RecordReader, confirmedAt: UInt64?) -> Result<
        PolicySnapshot, NodeError
    > {
        let record: Record?
        do { record = try reader.record(PolicySnapshot.key) } catch {
            return .failure(store.failed(error, of: reader))
        }
        var loaded: PolicySnapshot?
        if let record, record.modRevision > snapshot.modRevision {
            // A policy that cannot be read admits nobody.
            var unreadable = Policy()
            unreadable.isEnabled = true
            loaded = PolicySnapshot(
                (try? Policy(decoding: record.value)) ?? unreadable, modRevision: record.modRevision
            )
        }
        let (snapshot, changed) = state.withLock { state in
            let isNewer = loaded.map { $0.modRevision > state.snapshot.modRevision } ?? false
            if isNewer, let loaded { state.snapshot = loaded }
            state.hasLoaded = true
            enabled.store(state.snapshot.isEnabled, ordering: .releasing)
            if let confirmedAt {
                state.confirmedAt = confirmedAt
                state.renewalAge = Self.renewalAge(
                    afterConfirmationOf: enduringNanoseconds() - confirmedAt)
                confirmed.store(true, ordering: .releasing)
            }
            return (state.snapshot, isNewer ? state.changed : nil)
        }
        changed?(snapshot)
        return .success(snapshot)
    }
}

extension RequestContext {
    /// For this process's own work on the `system` keyspace.
    package static var system: RequestContext {
        RequestContext(HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
    }
}

extension Store {
    /// Returns whether the compares held.
    package func write(
        _ txn: TxnRequest, to keyspace: KeyspaceID = .system, _ context: RequestContext
    ) async throws(NodeError) -> Bool {
        let outcome = try await submit(.operation(.txn(txn)), context.with(keyspace)).get()
        guard
            case .operation(.txn(let result)) = try outcome.result.mapError(NodeError.refused).get()
        else {
            preconditionFailure("a transaction has another command's result")
        }
        return result.succeeded
    }

    func systemRead<Value: Sendable>(
        _ mode: ReadMode,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value
    ) async throws(NodeError) -> Value {
        try await ownRead(mode, of: .system, body)
    }

    func ownRead<Value: Sendable>(
        _ mode: ReadMode, of keyspace: KeyspaceID,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value
    ) async throws(NodeError) -> Value {
        let result = await value(mode, RequestContext.system.with(keyspace)) { reader in
            Result { () throws(RecordReadFailure) in try body(reader) }.mapError {
                self.failed($0, of: reader)
            }
        }
        return try result.get().get()
    }
}
