import NIOCore
import RPC
import WireProtocol

/// Keys that live as long as their owner: put with this lease, they are deleted when it is revoked, or when
/// nobody has kept it for `seconds`. It is kept for as long as this object is held.
///
/// A process that stands still for longer than that loses it, and does not know before it looks: whatever
/// relies on the lease asks `hasEnded` first, or names the lease in the conditions of its writes.
public actor SpineLease {
    public nonisolated let id: Int64
    /// What the server grants: no less than was asked for.
    public nonisolated let seconds: Int64

    private let client: SpineClient
    /// Until then it certainly lives, unless somebody revokes it.
    private var keptUntil: ContinuousClock.Instant
    private var isOver = false
    private var keeping: Task<Void, Never>?
    private var waiters: [Int: AsyncStream<Never>.Continuation] = [:]
    private var lastWaiter = 0

    init(client: SpineClient, id: Int64, seconds: Int64, askedAt: ContinuousClock.Instant) {
        self.client = client
        self.id = id
        self.seconds = seconds
        keptUntil = askedAt + .seconds(seconds)
    }

    deinit {
        keeping?.cancel()
        for waiter in waiters.values { waiter.finish() }
        let until = keptUntil
        client.belongings.abandon(ObjectIdentifier(self), until: until)
    }

    /// Whether it has ended, or may have: nobody has confirmed it for its time.
    public var hasEnded: Bool { isOver || keptUntil <= .now }

    /// Returns when `hasEnded` is true, or the task is cancelled.
    public func waitUntilEnded() async {
        guard !hasEnded else { return }
        let (ends, waiter) = AsyncStream.makeStream(of: Never.self)
        lastWaiter += 1
        let number = lastWaiter
        waiters[number] = waiter
        for await _ in ends {}
        // Whoever was cancelled leaves nothing, however long the lease lives.
        waiters[number] = nil
    }

    /// Deletes its keys at once.
    public func revoke() async throws(SpineError) {
        try await client.revokeLease(id)
        end()
    }

    private func end() {
        isOver = true
        client.belongings.remove(ObjectIdentifier(self))
        keeping?.cancel()
        for waiter in waiters.values { waiter.finish() }
        waiters = [:]
    }

    // MARK: Keeping it

    func keep() {
        let interval = Duration.seconds(seconds) / 3
        // Detached: it is no part of the trace in which the lease was asked for.
        keeping = Task.detached { [weak self] in
            var pause = interval
            while !Task.isCancelled {
                try? await Task.sleep(for: pause)
                guard !Task.isCancelled, let self else { return }
                // After a failure there is time for some more.
                let next = await self.keepOnce() ? interval : interval / 10
                pause = min(next, await self.left)
            }
        }
    }

    /// Whoever waits for the end hears of it in time.
    private var left: Duration { max(.milliseconds(1), keptUntil - .now) }

    /// - Returns: whether the server has confirmed it.
    private func keepOnce() async -> Bool {
        if hasEnded {
            end()
            return false
        }
        let asked = ContinuousClock.now
        do throws(SpineError) {
            let seconds = try await client.keepAlive(id, timeout: min(.seconds(seconds) / 6, left))
            guard seconds > 0 else {
                end()
                return false
            }
            keptUntil = max(keptUntil, asked + .seconds(seconds))
            return true
        } catch {
            return false
        }
    }
}

extension SpineClient {
    /// - Parameters:
    ///   - seconds: at least 1. The server may grant more.
    ///   - endsWithService: it is revoked when `run` ends in order. Without that its keys stay for the time
    ///     that is left, for whoever takes over.
    public func grantLease(
        seconds: Int64, endsWithService: Bool = true
    ) async throws(SpineError) -> SpineLease {
        var request = Etcdserverpb_LeaseGrantRequest()
        request.ttl = seconds
        var asked = ContinuousClock.now
        // A second one, should an answer be lost, ends by itself.
        let response = try await call(
            MethodPath.Lease.grant, request, Etcdserverpb_LeaseGrantResponse.self,
            repetition: .harmless)
        // Its time counts from the question, which may have been answered late.
        if ContinuousClock.now - asked > .seconds(response.ttl) / 3 {
            let again = ContinuousClock.now
            if try await keepAlive(response.id, timeout: timeout) > 0 { asked = again }
        }
        let lease = SpineLease(
            client: self, id: response.id, seconds: response.ttl, askedAt: asked)
        await lease.keep()
        if endsWithService { belongings.add(lease) }
        return lease
    }

    /// Ends a lease and deletes its keys, whoever holds it. One that is not there is no error.
    public func revokeLease(_ id: Int64) async throws(SpineError) {
        var request = Etcdserverpb_LeaseRevokeRequest()
        request.id = id
        do throws(SpineError) {
            // It ends once, however often that is asked for.
            _ = try await call(
                MethodPath.Lease.revoke, request, Etcdserverpb_LeaseRevokeResponse.self,
                repetition: .harmless)
        } catch {
            guard error.grpcStatus == RPCStatusCode.notFound.rawValue else { throw error }
        }
    }

    /// Seconds that it has from now on; 0: it is not there.
    fileprivate func keepAlive(
        _ lease: Int64, timeout: Duration
    ) async throws(SpineError) -> Int64 {
        var request = Etcdserverpb_LeaseKeepAliveRequest()
        request.id = lease
        let bytes = try encode(request)
        return try await observing(MethodPath.Lease.keepAlive) {
            observed async throws(SpineError) -> Int64 in
            let place = self.first
            do throws(SpineError) {
                return try await self.keepAlive(bytes, at: place, timeout: timeout, &observed)
            } catch {
                if error.code == .unavailable { self.preferNext(after: place) }
                throw error
            }
        }
    }

    private func keepAlive(
        _ request: ByteBuffer, at place: Int, timeout: Duration, _ observed: inout ObservedRequest
    ) async throws(SpineError) -> Int64 {
        let connection = connection(place)
        observed.attempted(at: connection.endpoint)
        // One question on a stream of its own: etcd has no other way.
        let message: ByteBuffer?
        do throws(RPCClientError) {
            message = try await connection.stream(
                MethodPath.Lease.keepAlive, request, metadata: observed.headers(metadata),
                loginTimeout: timeout, timeout: timeout
            ).first
        } catch {
            throw SpineError(error, endpoint: connection.endpoint, .harmless)
        }
        guard let message else {
            throw SpineError(
                code: .unavailable, message: "the server sent no response to the lease's keep-alive"
            )
        }
        let response: Etcdserverpb_LeaseKeepAliveResponse = try decode(message)
        return response.ttl
    }
}
