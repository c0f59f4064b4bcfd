import Primitives
import Logging
import NIOCore
import NIOPosix
import RPC
import RecordModel
import SwiftProtobuf
import Synchronization
import TransportSecurity
import WireProtocol

/// A client of a Spine record store, or of etcd v3: it speaks etcd's protocol to whichever endpoint
/// answers. Safe to share between tasks.
///
/// Fail-over: a call is given to the endpoint that answered last, then to the others. A read is
/// tried on; a write only while it is certain that it was not done. A write that was sent and not
/// answered ends in `SpineError.Code.outcomeUnknown` and is never sent again by the client.
/// Reads that may be a little old (`SpineFreshness`) begin at the first endpoint whenever it answers.
public final class SpineClient: Sendable {
    /// What bounds a call.
    public struct Settings: Sendable {
        /// Time for one call, over all endpoints it is tried at.
        public var timeout: Duration = .seconds(10)
        /// TLS. Endpoints that begin with `https://` always use it, those with `http://` never;
        /// the others use it when this is given.
        public var security: Security?
        /// For a cluster with authentication. An endpoint on another host then needs ``security`` or a scheme. With
        /// `http://`, the password travels in clear text.
        public var credentials: Credentials?
        /// Marks the client's writes as those of a revert, so that a replay knows which writes they undo.
        package var isReverting = false
        /// Repeats a request that a limit has refused, within `timeout`. For commands of many steps.
        package var waitsAtLimits = false
        public init() {}
    }

    private let connections: [Connection]
    private let preferred = Atomic<Int>(0)
    private let hasClosed = Atomic(false)
    private let nearest = Mutex(NearestEndpoint())
    private let settings: Settings
    /// When the client next asks which endpoints have a replica of its keyspace; nil if it never does.
    private let placementDue = Mutex<ContinuousClock.Instant?>(nil)
    let keyspace: String
    let metrics = ClientMetrics()
    /// What `run` ends.
    let belongings = Belongings()

    struct Connection: Sendable {
        var endpoint: Endpoint
        var rpc: RPCClient
        /// Takes what is asked of `spine.v1.Records` at the same time to the server together.
        var pipeline: RecordPipeline
        var login: Login

        /// One request, one answer.
        func unary(
            _ path: String, _ message: ByteBuffer, metadata: RPCMetadata, timeout: Duration
        ) async throws(RPCClientError) -> ByteBuffer {
            let deadline = ContinuousClock.now + timeout
            if !metadata.isInSampledTrace,
                let answer = try await shared(path, message, timeout: timeout)
            {
                return answer
            }
            return try await login.run(over: rpc, timeout: timeout) {
                () async throws(RPCClientError) in
                try await rpc.unary(
                    path, message, metadata: login.adding(to: metadata), timeout: deadline - .now)
            }
        }

        /// The same on the pipeline; nil if the request must be a call of its own.
        func shared(_ path: String, _ message: ByteBuffer, timeout: Duration)
            async throws(RPCClientError) -> ByteBuffer?
        {
            let deadline = ContinuousClock.now + timeout
            return try await login.run(over: rpc, timeout: timeout) {
                () async throws(RPCClientError) in
                try await pipeline.ask(path, message, timeout: deadline - .now, over: rpc)
            }
        }
    }

    /// - Parameters:
    ///   - endpoints: `host:port`, at least one, the nearest first, such as the member in the caller's own zone:
    ///     reads that may be a little old (`SpineFreshness`) go there whenever it answers.
    ///   - keyspace: which keyspace the calls speak of; against plain etcd only `default` means
    ///     anything.
    /// - Throws: `invalidArgument`.
    public convenience init(
        endpoints: [String], keyspace: String = "default", settings: Settings = Settings()
    ) throws(SpineError) {
        if settings.credentials != nil {
            try Self.refuseClearText(to: endpoints, settings.security)
        }
        let endpoints = try endpoints.map { text throws(SpineError) in try Endpoint(text) }
        func isSecure(_ endpoint: Endpoint) -> Bool {
            endpoint.isSecure ?? (settings.security != nil)
        }
        let security =
            endpoints.contains(where: isSecure)
            ? try (settings.security ?? Security()).load() : nil
        var rpcSettings = RPCClientSettings()
        if endpoints.count > 1 {
            rpcSettings.fallbackServers = endpoints.filter { !$0.isSocket }
                .map { (host: $0.host, port: $0.port) }
        } else {
            // Without another endpoint to try, the lookup may use all of a call's time.
            rpcSettings.lookupTimeout = max(rpcSettings.lookupTimeout, settings.timeout)
        }
        let servers = endpoints.map { endpoint in
            (
                endpoint,
                endpoint.makeClient(
                    settings: rpcSettings, security: isSecure(endpoint) ? security : nil)
            )
        }
        try self.init(servers, keyspace, settings)
    }

    /// A client of servers within this process.
    ///
    /// - Parameter servers: each with the endpoint, `host:port`, that errors and traces are to name.
    package convenience init(
        local servers: [(endpoint: String, rpc: RPCClient)], keyspace: String, settings: Settings
    ) throws(SpineError) {
        var named: [(Endpoint, RPCClient)] = []
        for server in servers { named.append((try Endpoint(server.endpoint), server.rpc)) }
        try self.init(named, keyspace, settings)
    }

    private init(
        _ servers: [(Endpoint, RPCClient)], _ keyspace: String, _ settings: Settings
    ) throws(SpineError) {
        guard !servers.isEmpty else {
            throw SpineError(code: .invalidArgument, message: "no endpoints were given")
        }
        guard !keyspace.isEmpty, keyspace.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
            throw SpineError(
                code: .invalidArgument, message: "a keyspace name must be printable ASCII")
        }
        connections = servers.map { endpoint, rpc in
            let login = Login(settings.credentials)
            return Connection(
                endpoint: endpoint, rpc: rpc,
                pipeline: RecordPipeline(metadata: Self.metadata(keyspace, settings), login: login),
                login: login)
        }
        self.keyspace = keyspace
        self.settings = settings
        if servers.count > 1, KeyspaceID(name: keyspace)?.isPlaced == true {
            placementDue.withLock { $0 = .now }
        }
    }

    /// Ends what is under way and closes the connections. What the servers hold for this client, sessions and
    /// leases, they end when its time is over; `run` ends them first.
    public func close() async {
        hasClosed.store(true, ordering: .relaxed)
        for connection in connections { await connection.rpc.close() }
    }

    /// Closes the client when `body` returns or throws.
    package func closing<Value>(after body: (SpineClient) async throws -> Value) async throws
        -> Value
    {
        let result: Result<Value, any Error>
        do { result = .success(try await body(self)) } catch { result = .failure(error) }
        await close()
        return try result.get()
    }

    /// Moves to an endpoint that has a replica, in the background. Until then the endpoint in use forwards the calls.
    func followPlacement() {
        let isDue = placementDue.withLock { due in
            guard let time = due, time <= .now else { return false }
            due = .now + Self.placementInterval
            return true
        }
        guard isDue else { return }
        Task {
            if let index = await endpointWithReplica() {
                preferred.store(index, ordering: .relaxed)
            }
        }
    }

    /// Nothing that is tried again will be answered.
    var isClosed: Bool { hasClosed.load(ordering: .relaxed) }

    /// It is this side that has ended the task's request, which says nothing of the endpoint.
    private var hasGivenUp: Bool { Task.isCancelled || isClosed }

    var endpoints: [Endpoint] { connections.map(\.endpoint) }

    /// Which endpoint the next call begins at.
    var first: Int { preferred.load(ordering: .relaxed) }

    /// The next call begins at another endpoint than this one, which has failed. Of many that have seen it fail
    /// only the first says so.
    func preferNext(after index: Int) {
        if hasGivenUp { return }
        let next = (index + 1) % connections.count
        let (isFirst, _) = preferred.compareExchange(
            expected: index, desired: next, ordering: .relaxed)
        if isFirst, next != index { metrics?.failedOver() }
    }

    /// Whether a call may be given to another endpoint after it may have been received.
    enum Repetition: Sendable {
        /// Changes nothing, or the same however often it is done.
        case harmless
        case harmful
    }

    /// Which endpoint a call is given to first.
    enum Beginning: Sendable {
        case answeredLast
        /// For what any member can answer.
        case nearest
    }

    var metadata: RPCMetadata { Self.metadata(keyspace, settings) }

    private static func metadata(_ keyspace: String, _ settings: Settings) -> RPCMetadata {
        var metadata = metadata(naming: keyspace)
        if settings.isReverting { metadata.add("spine-revert", "true") }
        return metadata
    }

    private static func metadata(naming keyspace: String) -> RPCMetadata {
        if let dot = keyspace.firstIndex(of: "."), KeyspaceID(nameOrShard: keyspace)?.isFHIR == true
        {
            return [
                "spine-keyspace": String(keyspace[..<dot]),
                "spine-partition": String(keyspace[dot...].dropFirst()),
            ]
        }
        return keyspace == "default" ? [:] : ["spine-keyspace": keyspace]
    }

    /// What is asked, in the forms that there are for it.
    private struct Question<Response: Sendable>: Sendable {
        var path: String
        var request: any SwiftProtobuf.Message
        /// Takes the answer.
        var read: @Sendable (ByteBuffer) throws(SpineError) -> Response
        var shared: SharedForm<Response>?
        var repetition: Repetition

        /// What an endpoint has answered. What cannot be read may have been done.
        func answer(
            of endpoint: Endpoint, _ read: () throws(SpineError) -> Response
        ) throws(SpineError) -> Response {
            do throws(SpineError) {
                return try read()
            } catch {
                if repetition == .harmless {
                    var failure = error
                    failure.endpoint = endpoint.description
                    throw failure
                }
                throw SpineError(
                    code: .outcomeUnknown, message: "outcome unknown: \(error.message)",
                    endpoint: endpoint.description)
            }
        }
    }

    /// One call, at the first endpoint that answers. While one of them says that it has no leader, or too much
    /// to do, all are asked again until `Settings.timeout` is over.
    @_semantics("optimize.sil.specialize.generic.never")
    func call<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ type: Response.Type,
        repetition: Repetition, beginning: Beginning = .answeredLast, metadata: RPCMetadata? = nil,
        shared: SharedForm<Response>? = nil
    ) async throws(SpineError) -> Response {
        try await call(
            path, request, repetition: repetition, beginning: beginning, metadata: metadata,
            shared: shared
        ) { (response: Response) throws(SpineError) -> Response in response }
    }

    /// The same, with what `read` makes of the answer. Where it finds that a record is damaged the next endpoint is
    /// asked, which may have it as it was written.
    @_semantics("optimize.sil.specialize.generic.never")
    func call<Message: SwiftProtobuf.Message, Response: Sendable>(
        _ path: String, _ request: some SwiftProtobuf.Message, repetition: Repetition,
        beginning: Beginning = .answeredLast, metadata: RPCMetadata? = nil,
        shared: SharedForm<Response>? = nil,
        _ read: @escaping @Sendable (Message) throws(SpineError) -> Response
    ) async throws(SpineError) -> Response {
        let question = Question<Response>(
            path: path, request: request,
            read: { (answer: ByteBuffer) throws(SpineError) -> Response in
                try read(Message(answer: answer))
            }, shared: shared, repetition: repetition)
        return try await observing(path) { observed async throws(SpineError) -> Response in
            try await self.ask(question, beginning, metadata ?? self.metadata, &observed)
        }
    }

    private func ask<Response: Sendable>(
        _ question: Question<Response>, _ beginning: Beginning, _ metadata: RPCMetadata,
        _ observed: inout ObservedRequest
    ) async throws(SpineError) -> Response {
        followPlacement()
        let deadline = ContinuousClock.now + settings.timeout
        let headers = observed.headers(metadata)
        let isNear = beginning == .nearest && nearest.withLock { $0.isToBeAsked(at: .now) }
        let first = isNear ? 0 : preferred.load(ordering: .relaxed)
        var last = SpineError(code: .unavailable, message: "no endpoint responded")
        var offset = 0
        // What it took an endpoint to say that it cannot now: nil, nobody said so in this round.
        var refusedAfter: Duration?
        while true {
            if offset > 0, offset % connections.count == 0 {
                let pause = Self.backoff.pause(afterFailures: offset / connections.count)
                // A write that gets no answer in time ends as one that may have been made, though it was refused all
                // along: there must be time for another answer behind the pause, be it far slower than those before.
                let before =
                    question.repetition == .harmless
                    ? Duration.zero : pause + settings.timeout / 10
                guard let needed = refusedAfter, deadline - .now > before + needed * 2,
                    !Task.isCancelled
                else { break }
                refusedAfter = nil
                try? await Task.sleep(for: min(pause, deadline - .now))
            }
            let index = (first + offset) % connections.count
            let remaining = deadline - .now
            guard remaining > .zero else { break }
            // A read that hangs must leave the other endpoints their time; a write is not tried
            // again after it was sent, so it may use all there is.
            let patience =
                question.repetition == .harmless
                ? remaining / (connections.count - offset % connections.count) : remaining
            offset += 1
            let asked = ContinuousClock.now
            observed.attempted(at: connections[index].endpoint)
            let response: Response
            do throws(SpineError) {
                response = try await ask(question, at: connections[index], patience, headers)
            } catch {
                if hasGivenUp { throw error }
                let mayAskNext = error.code == .unavailable || error.code == .damaged
                if mayAskNext || error.code == .outcomeUnknown {
                    preferNext(after: index)
                    if isNear, index == 0 { nearest.withLock { $0.failed(at: .now) } }
                } else if isNear, index == 0 {
                    nearest.withLock { $0.answered() }
                }
                guard mayAskNext else { throw error }
                if error.cause?.isPassing == true
                    || settings.waitsAtLimits && error.cause == .userLimit
                {
                    refusedAfter = max(refusedAfter ?? .zero, .now - asked)
                }
                last = error
                continue
            }
            if isNear, index == 0 {
                nearest.withLock { $0.answered() }
            } else if isNear || index != first {
                preferred.store(index, ordering: .relaxed)
            }
            return response
        }
        throw last
    }

    /// One endpoint.
    private func ask<Response: Sendable>(
        _ question: Question<Response>, at connection: Connection, _ timeout: Duration,
        _ headers: RPCMetadata
    ) async throws(SpineError) -> Response {
        let deadline = ContinuousClock.now + timeout
        if let shared = question.shared, !headers.isInSampledTrace,
            let response = try await share(question, shared, at: connection, timeout)
        {
            return response
        }
        let answer = try await attempt(
            connection, question.path, try encode(question.request), timeout: deadline - .now,
            question.repetition, headers)
        return try question.answer(of: connection.endpoint) { () throws(SpineError) -> Response in
            try question.read(answer)
        }
    }

    /// - Returns: nil: it is to be a call of its own, and has certainly not been done.
    private func share<Response: Sendable>(
        _ question: Question<Response>, _ shared: SharedForm<Response>, at connection: Connection,
        _ timeout: Duration
    ) async throws(SpineError) -> Response? {
        let request = try encode(shared.request)
        let answer: ByteBuffer?
        do throws(RPCClientError) {
            answer = try await connection.shared(shared.path, request, timeout: timeout)
        } catch {
            let failure = SpineError(error, endpoint: connection.endpoint, question.repetition)
            // The call is refused, too, in the words that etcd has for it.
            if failure.code == .refused, failure.cause != .authenticationFailed {
                return nil
            }
            throw failure
        }
        guard let answer else { return nil }
        return try question.answer(of: connection.endpoint) { () throws(SpineError) -> Response in
            try shared.response(answer)
        }
    }

    /// One call to one endpoint, by its place in the list.
    @_semantics("optimize.sil.specialize.generic.never")
    func call<Response: SwiftProtobuf.Message>(
        endpoint index: Int, _ path: String, _ request: some SwiftProtobuf.Message,
        _ type: Response.Type
    ) async throws(SpineError) -> Response {
        let bytes = try encode(request)
        let connection = connections[index]
        return try await observing(path) { observed async throws(SpineError) -> Response in
            observed.attempted(at: connection.endpoint)
            let response = try await self.attempt(
                connection, path, bytes, timeout: self.settings.timeout, .harmless,
                observed.headers(self.metadata))
            return try self.decode(response)
        }
    }

    /// An idempotent call of a method that etcd lacks.
    ///
    /// - Returns: nil if the server does not have the method.
    @_semantics("optimize.sil.specialize.generic.never")
    func callWhereImplemented<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ type: Response.Type
    ) async throws(SpineError) -> Response? {
        do throws(SpineError) {
            return try await call(path, request, type, repetition: .harmless)
        } catch {
            guard error.isUnimplemented else { throw error }
            return nil
        }
    }

    func connection(_ index: Int) -> Connection { connections[index] }

    private func attempt(
        _ connection: Connection, _ path: String, _ bytes: ByteBuffer, timeout: Duration,
        _ repetition: Repetition, _ metadata: RPCMetadata
    ) async throws(SpineError) -> ByteBuffer {
        do throws(RPCClientError) {
            return try await connection.unary(
                path, bytes, metadata: metadata, timeout: timeout)
        } catch {
            throw SpineError(error, endpoint: connection.endpoint, repetition)
        }
    }

    /// What one endpoint said to one request.
    struct Attempt: Sendable {
        /// Of the endpoint in the list.
        var place: Int
        var endpoint: Endpoint
        var result: Result<ByteBuffer, RPCClientError>
    }

    /// One request to the endpoint that answered last. Whether a failure is the endpoint's, and the next attempt
    /// is for another, only the caller can tell.
    func attempt(
        _ path: String, _ message: ByteBuffer, timeout: Duration,
        _ observed: inout ObservedRequest
    ) async -> Attempt {
        followPlacement()
        let index = first
        let connection = connections[index]
        observed.attempted(at: connection.endpoint)
        do throws(RPCClientError) {
            let answer = try await connection.unary(
                path, message, metadata: observed.headers(metadata), timeout: timeout)
            return Attempt(place: index, endpoint: connection.endpoint, result: .success(answer))
        } catch {
            return Attempt(place: index, endpoint: connection.endpoint, result: .failure(error))
        }
    }

    /// Between two rounds of all endpoints.
    package static let backoff = Backoff(from: .milliseconds(50), to: .milliseconds(500))

    var timeout: Duration { settings.timeout }
    var credentials: Credentials? { settings.credentials }

    /// How long to wait for one endpoint with a request that may be given to the next: so long that
    /// each gets its turn.
    func patience(until deadline: ContinuousClock.Instant) -> Duration {
        min(deadline - .now, settings.timeout / (connections.count + 1))
    }

    func encode(_ message: some SwiftProtobuf.Message) throws(SpineError) -> ByteBuffer {
        do {
            let bytes: [UInt8] = try message.serializedBytes()
            return ByteBuffer(bytes: bytes)
        } catch {
            throw SpineError(code: .invalidArgument, message: "the request cannot be encoded")
        }
    }

    func decode<Message: SwiftProtobuf.Message>(_ bytes: ByteBuffer) throws(SpineError) -> Message {
        try Message(answer: bytes)
    }
}

extension SwiftProtobuf.Message {
    /// What a server has answered.
    init(answer bytes: ByteBuffer) throws(SpineError) {
        do {
            self = try Self(serializedBytes: Array(bytes.readableBytesView))
        } catch {
            throw SpineError(
                code: .protocolViolation,
                message: "the response is not a valid \(Self.protoMessageName)")
        }
    }
}

extension SpineError {

    init(_ error: RPCClientError, endpoint: Endpoint, _ repetition: SpineClient.Repetition) {
        let status = error.status
        let code: Code
        switch status.code {
        case .resourceExhausted where status.cause == .responseTooLarge:
            code = .refused
        // Not done, and not to be done before somebody has made room.
        case .resourceExhausted where status.cause == .noSpace: code = .refused
        // A change of members that the cluster could not bear.
        case .unavailable where status.cause == .unhealthyCluster: code = .refused
        case .unavailable, .deadlineExceeded, .cancelled, .unknown, .internalError, .dataLoss,
            .aborted, .resourceExhausted:
            let isCertain = !error.wasSent || status.cause?.isCertainlyNotDone == true
            code = isCertain || repetition == .harmless ? .unavailable : .outcomeUnknown
        case .ok, .invalidArgument, .notFound, .alreadyExists, .permissionDenied,
            .failedPrecondition, .outOfRange, .unimplemented, .unauthenticated:
            code = error.wasSent ? .refused : .unavailable
        }
        let text = status.message.isEmpty ? ErrorText.describe(value: status.code) : status.message
        self.init(
            code: code,
            message: code == .outcomeUnknown ? "outcome unknown: \(text)" : text,
            grpcStatus: status.code.rawValue, endpoint: endpoint.description)
        (detail, cause) = (status.detail, code == .outcomeUnknown ? nil : status.cause)
    }
}
