import Logging
import OutgoingHTTP
import Synchronization

/// Keeps a key set current. Calls of `keys` trigger the reloads, one at a time.
final class KeySetLoader: Sendable {
    struct Keys: Sendable {
        var set: KeySet
        /// Rises whenever the set changes.
        var generation: Int
    }

    /// Keys that could not be reloaded for this long are no longer trusted.
    static let staleMax = Duration.seconds(3_600)
    /// Between two log lines about the same failure.
    private static let warningInterval = Duration.seconds(600)
    /// A longer `Retry-After` is cut to this, so that one response cannot outlast the cached keys.
    private static let requestedWaitMax = Duration.seconds(900)

    private struct State {
        var keys: Keys?
        var bytes: [UInt8] = []
        var loadedAt: ContinuousClock.Instant?
        var attemptedAt: ContinuousClock.Instant?
        /// Until then no regular reload is due. nil after a failure.
        var freshUntil: ContinuousClock.Instant?
        var reload: Task<Void, Never>?
        /// From the provider's `Retry-After`.
        var notBefore: ContinuousClock.Instant?
        /// The status or cause of the last failure. A response's text may differ each time.
        var failure: String?
        var loggedAt: ContinuousClock.Instant?
    }

    private let source: KeySetSource
    private let read: @Sendable () async throws -> [UInt8]
    private let logger: Logger
    private let clock: @Sendable () -> ContinuousClock.Instant
    private let state = Mutex(State())
    /// Between regular reloads.
    private let interval: Duration
    /// Between the reloads that an unknown `kid` or a failure causes.
    private let intervalMin: Duration

    /// Blocks. A file must be usable now. A URL is read later, so that a node starts without its
    /// identity provider.
    ///
    /// - Parameter read: replaces the reloads from `source`, for a test.
    init(
        _ source: KeySetSource, authorities: String?, logger: Logger,
        clock: @escaping @Sendable () -> ContinuousClock.Instant,
        read: (@Sendable () async throws -> [UInt8])? = nil
    ) throws(BearerError) {
        self.source = source
        self.read = read ?? { @Sendable in try await source.read(authorities: authorities) }
        self.logger = logger
        self.clock = clock
        guard case .file(let path) = source else {
            (interval, intervalMin) = (.seconds(300), .seconds(10))
            return
        }
        (interval, intervalMin) = (.seconds(1), .seconds(1))
        let bytes = try KeySetSource.readFile(path)
        let set = try KeySet(bytes)
        guard !set.keys.isEmpty else {
            throw BearerError((["it has no usable key"] + set.skipped).joined(separator: "; "))
        }
        state.withLock { $0.attemptedAt = clock() }
        install(set, bytes)
    }

    /// - Parameter isKeyMissing: the caller did not find its key in the current set.
    /// - Returns: nil if there is no set that may be trusted.
    func keys(isKeyMissing: Bool = false) async -> Keys? {
        let now = clock()
        let (keys, awaited) = poll(isKeyMissing: isKeyMissing, at: now)
        guard let awaited else { return keys }
        await awaited.value
        return state.withLock { Self.trusted($0, at: now) }
    }

    /// The generation of `keys()`; nil if that would wait, or return nil.
    func currentGeneration() -> Int? {
        let now = clock()
        let fresh: Int? = state.withLock { state -> Int? in
            guard let end = state.freshUntil, now < end else { return nil }
            return state.keys?.generation
        }
        if let fresh { return fresh }
        let (keys, awaited) = poll(isKeyMissing: false, at: now)
        return awaited == nil ? keys?.generation : nil
    }

    /// Starts a reload if one is due.
    ///
    /// - Returns: the keys, and the reload if the caller must wait for it.
    private func poll(isKeyMissing: Bool, at now: ContinuousClock.Instant) -> (
        Keys?, Task<Void, Never>?
    ) {
        state.withLock { state -> (Keys?, Task<Void, Never>?) in
            let keys = Self.trusted(state, at: now)
            let isUrgent = isKeyMissing || keys == nil
            let pause = isUrgent || state.failure != nil ? intervalMin : interval
            if state.reload == nil, now >= state.notBefore ?? now,
                state.attemptedAt.map({ now - $0 >= pause }) ?? true
            {
                state.attemptedAt = now
                state.reload = Task { await self.reload() }
            }
            // Requests do not wait for a regular reload, unless the node was idle and its keys are old.
            let isOld =
                state.failure == nil
                && state.loadedAt.map { now - $0 >= interval + interval } == true
            return (keys, isUrgent || isOld ? state.reload : nil)
        }
    }

    var health: (isFailing: Bool, validFor: Duration) {
        state.withLock { state in
            guard let loadedAt = state.loadedAt, state.keys?.set.keys.isEmpty == false else {
                return (state.failure != nil || state.keys != nil, .zero)
            }
            return (state.failure != nil, max(.zero, Self.staleMax - (clock() - loadedAt)))
        }
    }

    private static func trusted(_ state: State, at now: ContinuousClock.Instant) -> Keys? {
        state.loadedAt.map { now - $0 < staleMax } == true ? state.keys : nil
    }

    private func reload() async {
        do {
            let bytes = try await read()
            let known = state.withLock { $0.bytes == bytes ? $0.keys?.set : nil }
            install(try known ?? KeySet(bytes), bytes)
        } catch {
            let cause = OutgoingClient.describe(error)
            let response = (error as? KeySetSource.Refusal)?.response
            let kind = response.map { "\($0.status)" } ?? cause
            let isNew = state.withLock { state in
                defer { (state.failure, state.reload, state.freshUntil) = (kind, nil, nil) }
                state.notBefore = response?.retryAfter.map {
                    clock() + min($0, Self.requestedWaitMax)
                }
                if state.failure == kind, let last = state.loggedAt,
                    clock() - last < Self.warningInterval
                {
                    return false
                }
                state.loggedAt = clock()
                return true
            }
            guard isNew else { return }
            logger.warning(
                "failed to load the FHIR key set; its tokens get 503 once the cached keys expire",
                metadata: [
                    "source": "\(source)", "cause": "\(cause)",
                    "seconds-left": "\(health.validFor.components.seconds)",
                ])
        }
    }

    private func install(_ set: KeySet, _ bytes: [UInt8]) {
        let isNew = state.withLock { state in
            (state.loadedAt, state.failure, state.reload) = (clock(), nil, nil)
            state.freshUntil = state.attemptedAt?.advanced(by: interval)
            guard state.bytes != bytes else { return false }
            state.keys = Keys(set: set, generation: (state.keys?.generation ?? 0) + 1)
            state.bytes = bytes
            return true
        }
        guard isNew else { return }
        logger.log(
            level: set.keys.isEmpty ? .warning : .info, "loaded the FHIR key set",
            metadata: [
                "source": "\(source)", "keys": "\(set.keys.count)",
                "skipped": "\(set.skipped.prefix(10).joined(separator: "; "))",
            ])
    }
}
