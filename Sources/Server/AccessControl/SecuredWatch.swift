import AccessModel
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization

/// Stands between a watch stream and the store: checks each watcher when it is created, and cancels it when its
/// permission is revoked.
final class SecuredWatch: WatchSession, WatchSubscriber {
    private struct Watcher {
        var range: KeyRange
        var reservation: Tenants.Reservation?
        /// Its events are dropped until the store has cancelled it.
        var isRevoked = false
    }

    private struct State {
        var session: (any WatchSession)?
        /// The store responds to each create request, in order.
        var creating: [Result<Watcher, AccessDenial>] = []
        var watchers: [Int64: Watcher] = [:]
        /// Cancel requests of this class, which the subscriber has not counted.
        var ownRequests = 0
        /// Create requests whose audit entries are not durable yet. Until they are, all requests are held in order.
        var unaudited = 0
        var held: [WatchStreamRequest] = []
    }

    private let subscriber: any WatchSubscriber
    private let keyspace: KeyspaceID
    private let authorize: @Sendable (KeyRange) -> Result<Tenants.Reservation?, AccessDenial>
    private let cache: PolicyCache
    /// Has this stream reviewed.
    private let policyChanged: @Sendable () -> Void
    private let whenAudited: @Sendable (@escaping @Sendable (NodeError?) -> Void) -> Void
    private let state = Mutex(State())

    init(
        _ subscriber: any WatchSubscriber, keyspace: KeyspaceID, cache: PolicyCache,
        authorize: @escaping @Sendable (KeyRange) -> Result<Tenants.Reservation?, AccessDenial>,
        policyChanged: @escaping @Sendable () -> Void,
        whenAudited: @escaping @Sendable (@escaping @Sendable (NodeError?) -> Void) -> Void
    ) {
        self.whenAudited = whenAudited
        self.cache = cache
        self.policyChanged = policyChanged
        self.subscriber = subscriber
        self.keyspace = keyspace
        self.authorize = authorize
    }

    private var session: (any WatchSession)? { state.withLock(\.session) }

    func attach(_ session: any WatchSession) { state.withLock { $0.session = session } }

    func review(_ privileges: Privileges) {
        func isDenied(_ watcher: Watcher) -> Bool {
            privileges.denial(reading: [watcher.range], in: keyspace) != nil
        }
        let revoked = state.withLock { state in
            state.creating = state.creating.map {
                $0.map {
                    Watcher(
                        range: $0.range, reservation: $0.reservation,
                        isRevoked: $0.isRevoked || isDenied($0))
                }
            }
            let ids = state.watchers.filter { !$0.value.isRevoked && isDenied($0.value) }.map(\.key)
            for id in ids { state.watchers[id]?.isRevoked = true }
            return ids
        }
        revoked.forEach(cancel)
    }

    private func cancel(_ id: Int64) {
        state.withLock { $0.ownRequests += 1 }
        session?.send(.cancel(id))
    }

    // MARK: WatchSession

    func send(_ request: WatchStreamRequest) {
        guard case .create(let create) = request else {
            let isHeld = state.withLock { state in
                if state.unaudited > 0 { state.held.append(request) }
                return state.unaudited > 0
            }
            if !isHeld { session?.send(request) }
            return
        }
        let policy = cache.snapshot
        let decision = authorize(create.range).map { Watcher(range: create.range, reservation: $0) }
        state.withLock { $0.creating.append(decision) }
        // A review in between has missed this watcher.
        if cache.snapshot !== policy { policyChanged() }
        // The store refuses a negative start, so a denial takes its place in the order of the responses.
        let refused = WatchRequest(range: .key([0]), start: Revision(-1))
        state.withLock {
            $0.unaudited += 1
            $0.held.append((try? decision.get()) == nil ? .create(refused) : request)
        }
        whenAudited { [self] in audited($0) }
    }

    private func audited(_ failure: NodeError?) {
        if let failure {
            guard session != nil else { return }
            close()
            return subscriber.ended(failure)
        }
        while let next = state.withLock({ state -> WatchStreamRequest? in
            if state.unaudited == 1, !state.held.isEmpty { return state.held.removeFirst() }
            state.unaudited = max(0, state.unaudited - 1)
            return nil
        }) {
            session?.send(next)
        }
    }

    func becameWritable() { session?.becameWritable() }

    func close() {
        let session = state.withLock { state in
            defer { state = State() }
            return state.session
        }
        session?.close()
    }

    // MARK: WatchSubscriber

    var isWritable: Bool { subscriber.isWritable }

    func deliver(_ effect: WatchEffect, term: Term) {
        switch effect {
        case .created(_, let id, _):
            guard case .success(let watcher)? = nextCreated(id) else { return }
            if watcher.isRevoked { cancel(id) }
        case .refused(_, _, let revision):
            if case .failure(let denial)? = nextCreated(nil) {
                return subscriber.deny(nil, denial, revision: revision, term: term)
            }
        case .cancelled(_, let id, let revision):
            if state.withLock({ $0.watchers.removeValue(forKey: id) })?.isRevoked == true {
                return subscriber.deny(
                    id, .permissionDenied(.read(keyspace)), revision: revision, term: term)
            }
        case .compacted(_, let id, _): state.withLock { $0.watchers[id] = nil }
        case .events(var delivery):
            guard state.withLock({ $0.watchers[delivery.watch]?.isRevoked }) == false else {
                return
            }
            guard keyspace == .system else { break }
            // While authentication is off, a watcher would otherwise receive the token key that enables it.
            delivery.events.removeAll { Privileges.secretSystemKeys.intersects(.key($0.key)) }
            if !delivery.events.isEmpty { subscriber.deliver(.events(delivery), term: term) }
            return
        case .progress: break
        }
        subscriber.deliver(effect, term: term)
    }

    /// - Parameter id: nil if the store refused the watcher.
    private func nextCreated(_ id: Int64?) -> Result<Watcher, AccessDenial>? {
        state.withLock { state in
            let next = state.creating.isEmpty ? nil : state.creating.removeFirst()
            if let id { state.watchers[id] = try? next?.get() }
            return next
        }
    }

    func deny(_ watch: Int64?, _ denial: AccessDenial, revision: Revision, term: Term) {
        subscriber.deny(watch, denial, revision: revision, term: term)
    }

    func requestHandled() {
        let isOwn = state.withLock { state in
            defer { state.ownRequests = max(0, state.ownRequests - 1) }
            return state.ownRequests > 0
        }
        if !isOwn { subscriber.requestHandled() }
    }

    func ended(_ error: NodeError) {
        state.withLock { $0 = State() }
        subscriber.ended(error)
    }
}
