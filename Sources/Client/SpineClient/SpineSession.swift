import Primitives
import struct Foundation.Data
import WireProtocol

/// Writes that are made exactly once: each carries a token, so that the client may send it again, to
/// any node, when an answer is lost. Safe to share between tasks; close it when it is not needed any
/// more. One session serves a whole process.
///
/// A write is tried until it is answered or `SpineClient.Settings.timeout` is over. Then, or when the
/// task is cancelled, it ends in `outcomeUnknown` if it may have been applied, and otherwise in
/// `unavailable`.
public actor SpineSession {
    /// False against servers without `spine.v1.Records`: a write whose answer is lost is then not
    /// repeated.
    public private(set) var isExactlyOnce = true

    nonisolated let client: SpineClient
    private let seconds: Int64
    private var seat: Seat?
    private var opening: Task<SpineError?, Never>?
    private var keeping: Task<Void, Never>?
    private var isClosed = false
    /// A server that knows sessions has been met: what another does not know is no fallback then.
    private var wasSeated = false
    /// The keyspace is sharded.
    private(set) var crossesShards = false

    /// The session as the server knows it, and which of its tokens are in use.
    struct Seat: Sendable {
        var id: Int64
        var seconds: Int64
        var answersMax: UInt64
        var next: UInt64 = 1
        var inUse: Set<UInt64> = []

        /// Every token up to this has been answered, or was given up.
        var answeredThrough: UInt64 { (inUse.min() ?? next) - 1 }
        var hasRoom: Bool { next - answeredThrough <= answersMax }
    }

    private struct Claim {
        var session: Int64
        var sequence: UInt64
    }

    init(client: SpineClient, seconds: Int64) {
        self.client = client
        self.seconds = seconds
    }

    deinit {
        keeping?.cancel()
        client.belongings.abandon(ObjectIdentifier(self), until: .now + .seconds(seconds))
    }

    // MARK: Writes

    public func put(
        _ key: [UInt8], _ value: [UInt8], contentType: String = "", terms: [SpineTerm] = [],
        if conditions: [SpineCondition] = []
    ) async throws(SpineError) -> SpineWriteOutcome {
        try await write([
            .put(key, value, contentType: contentType, terms: terms, if: conditions)
        ])
    }

    /// Deleting what is not there is no error.
    public func delete(
        _ key: [UInt8], if conditions: [SpineCondition] = []
    ) async throws(SpineError) -> SpineWriteOutcome {
        try await write([.delete(key, if: conditions)])
    }

    public func record(
        _ key: [UInt8], at revision: Int64? = nil
    ) async throws(SpineError) -> SpineRecord? {
        try await client.record(key, at: revision)
    }

    /// All writes or none, also across shards. Each is about another key.
    public func write(_ writes: [SpineWrite]) async throws(SpineError) -> SpineWriteOutcome {
        try await write(writes, checking: [])
    }

    /// The same, if all the checks hold. There may be no writes.
    @_disfavoredOverload
    public func write(_ writes: [SpineWrite], checking checks: [SpineCheck])
        async throws(SpineError) -> SpineWriteOutcome
    {
        guard !isClosed else { throw Self.closed }
        guard isExactlyOnce else {
            return try await client.writeByTransaction(writes, checking: checks)
        }
        return try await client.observing(MethodPath.Records.write) {
            observed async throws(SpineError) in
            try await self.send(writes, checks, &observed)
        }
    }

    private func send(
        _ writes: [SpineWrite], _ checks: [SpineCheck], _ observed: inout ObservedRequest
    ) async throws(SpineError) -> SpineWriteOutcome {
        let deadline = ContinuousClock.now + client.timeout
        var request = Spine_V1_WriteRequest()
        request.writes = writes.map(Spine_V1_Write.init)
        request.checks = checks.map(\.wire)
        var attempts = WriteAttempts(writes: writes.count)
        var taken = try await claim(until: deadline, &attempts)
        defer { release(taken) }
        while true {
            request.acrossShards = crossesShards
            request.token.session = taken.session
            request.token.sequence = taken.sequence
            if let seat, seat.id == taken.session {
                request.token.answeredThrough = seat.answeredThrough
            }
            let answer = await client.attempt(
                MethodPath.Records.write, try client.encode(request),
                timeout: client.patience(until: deadline), &observed)
            switch attempts.received(answer) {
            case .answered(let outcome): return outcome
            case .failed(let error): throw error
            case .sessionEnded:
                release(taken)
                forget(taken.session)
                taken = try await claim(until: deadline, &attempts)
            case .tryAgain:
                client.preferNext(after: answer.place)
                // A token that is held stops the session's later writes, which may be for an available shard.
                let isSpent = !attempts.mayBeApplied && seat?.hasRoom == false
                if isSpent { release(taken) }
                try await pause(until: deadline, &attempts)
                if isSpent { taken = try await claim(until: deadline, &attempts) }
            }
        }
    }

    /// Ends the session at the server, too, once the writes under way are answered.
    public func close() async {
        isClosed = true
        // While there is a session, one whose answer was lost can be sent again and find it.
        while seat?.inUse.isEmpty == false, !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(5))
        }
        keeping?.cancel()
        guard let seat else { return }
        self.seat = nil
        client.belongings.remove(ObjectIdentifier(self))
        await client.closeSession(seat.id)
    }

    private static let closed = SpineError(
        code: .invalidArgument, message: "the session is closed; open a new one")

    // MARK: Tokens

    /// Takes a token, once there is room for one.
    private func claim(
        until deadline: ContinuousClock.Instant, _ attempts: inout WriteAttempts
    ) async throws(SpineError) -> Claim {
        // Room comes when another write ends, which needs this actor meanwhile.
        let backoff = Backoff(from: .milliseconds(1), to: .milliseconds(100))
        var waits: Int = 0
        while true {
            if isClosed { throw Self.closed }
            if deadline <= .now { throw attempts.givenUp("no response before the timeout") }
            if seat == nil {
                do throws(SpineError) { try await begin() } catch {
                    guard error.code == .unavailable else { throw error }
                    attempts.lastError = error
                }
            }
            if var seat, seat.hasRoom {
                let claim = Claim(session: seat.id, sequence: seat.next)
                seat.inUse.insert(seat.next)
                seat.next += 1
                self.seat = seat
                return claim
            }
            waits += 1
            try await pause(
                until: deadline, atLeast: backoff.pause(afterFailures: waits), &attempts)
        }
    }

    private func release(_ claim: Claim) {
        if seat?.id == claim.session { seat?.inUse.remove(claim.sequence) }
    }

    private func forget(_ session: Int64) {
        if seat?.id == session { seat = nil }
    }

    private func pause(
        until deadline: ContinuousClock.Instant, atLeast least: Duration = .zero,
        _ attempts: inout WriteAttempts
    ) async throws(SpineError) {
        let wanted = max(least, attempts.pause(endpoints: client.endpoints.count))
        let pause = min(wanted, deadline - .now)
        if pause > .zero { try? await Task.sleep(for: pause) }
        if Task.isCancelled { throw attempts.givenUp("the task was cancelled") }
        if client.isClosed { throw attempts.givenUp("the client is closed") }
        if deadline <= .now { throw attempts.givenUp("no response before the timeout") }
    }

    // MARK: The session at the server

    /// Opens a session, once for all tasks that wait for one.
    func begin() async throws(SpineError) {
        let task: Task<SpineError?, Never>
        if let opening {
            task = opening
        } else {
            task = Task { await self.opened() }
            opening = task
        }
        if let error = await task.value { throw error }
    }

    private func opened() async -> SpineError? {
        defer { opening = nil }
        do throws(SpineError) { try await open() } catch { return error }
        return nil
    }

    private func open() async throws(SpineError) {
        var request = Spine_V1_OpenSessionRequest()
        request.seconds = seconds
        do throws(SpineError) {
            // A second session, should an answer be lost, ends by itself.
            let response = try await client.call(
                MethodPath.Records.openSession, request, Spine_V1_OpenSessionResponse.self,
                repetition: .harmless)
            // Closed meanwhile: nobody else would end it.
            if isClosed { return await client.closeSession(response.session) }
            seat = Seat(
                id: response.session, seconds: response.seconds,
                answersMax: UInt64(max(1, response.answersMax)))
            (wasSeated, crossesShards) = (true, response.acrossShards)
            client.belongings.add(self, id: response.session)
            keep(every: .seconds(response.seconds) / 3)
        } catch {
            guard error.isUnimplemented else { throw error }
            guard !wasSeated else {
                client.preferNext(after: client.first)
                var passing = error
                passing.code = .unavailable
                throw passing
            }
            isExactlyOnce = false
        }
    }

    private func keep(every interval: Duration) {
        keeping?.cancel()
        // Detached: it is no part of the trace in which the session was opened.
        keeping = Task.detached { [weak self] in
            while !Task.isCancelled {
                try? await Task.sleep(for: interval)
                if Task.isCancelled { return }
                guard let self else { return }
                await self.keepOnce()
            }
        }
    }

    /// A session that has ended is noticed by the next write.
    private func keepOnce() async {
        guard let seat else { return }
        var request = Spine_V1_KeepSessionRequest()
        request.session = seat.id
        let response = try? await client.call(
            MethodPath.Records.keepSession, request, Spine_V1_KeepSessionResponse.self,
            repetition: .harmless)
        if response?.acrossShards == true { crossesShards = true }
    }
}

extension SpineClient {
    func closeSession(_ id: Int64) async {
        var request = Spine_V1_CloseSessionRequest()
        request.session = id
        // It ends by itself if nobody hears this.
        _ = try? await call(
            MethodPath.Records.closeSession, request, Spine_V1_CloseSessionResponse.self,
            repetition: .harmless)
    }
}
