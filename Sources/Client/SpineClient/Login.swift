import Primitives
import NIOCore
import NIOPosix
import RPC
import SwiftProtobuf
import Synchronization
import WireProtocol

/// The token of one connection.
final class Login: Sendable {
    private enum State {
        case needed
        case inFlight(Task<RPCClientError?, Never>)
        /// Without a token if authentication is off.
        case done(token: String?)
    }

    private let credentials: SpineClient.Credentials?
    private let state: Mutex<(state: State, logins: UInt64)>

    init(_ credentials: SpineClient.Credentials?) {
        self.credentials = credentials
        state = Mutex((credentials == nil ? .done(token: nil) : .needed, 0))
    }

    func adding(to metadata: RPCMetadata) -> RPCMetadata {
        guard credentials != nil, case .done(let token?) = state.withLock(\.state) else {
            return metadata
        }
        var metadata = metadata
        metadata.addIfSendable("token", token)
        return metadata
    }

    /// Runs a call, and runs it once more with a new token if the server refuses the old one. Such a call had no effect.
    func run<Value>(
        over rpc: RPCClient, timeout: Duration, _ call: () async throws(RPCClientError) -> Value
    ) async throws(RPCClientError) -> Value {
        guard credentials != nil else { return try await call() }
        let logins = try await prepare(over: rpc, timeout: timeout)
        do throws(RPCClientError) {
            return try await call()
        } catch {
            guard
                [.invalidToken, .userMissing].contains(error.status.cause)
            else { throw error }
        }
        // Of the calls that were refused together, only the first logs in.
        state.withLock { if $0.logins == logins { $0 = (.needed, logins + 1) } }
        _ = try await prepare(over: rpc, timeout: timeout)
        return try await call()
    }

    private func prepare(over rpc: RPCClient, timeout: Duration) async throws(RPCClientError)
        -> UInt64
    {
        let (task, logins) = state.withLock { current -> (Task<RPCClientError?, Never>?, UInt64) in
            if case .needed = current.state {
                current.state = .inFlight(Task { await logIn(over: rpc, timeout: timeout) })
            }
            guard case .inFlight(let task) = current.state else { return (nil, current.logins) }
            return (task, current.logins)
        }
        if let error = await task?.value { throw error }
        return logins
    }

    private func logIn(over rpc: RPCClient, timeout: Duration) async -> RPCClientError? {
        var (next, failure): (State, RPCClientError?) = (.needed, nil)
        do {
            let loaded = try await NIOThreadPool.singleton.runIfActive { [credentials] in
                try credentials?.load()
            }
            var request = Etcdserverpb_AuthenticateRequest()
            (request.name, request.password) = loaded ?? ("", "")
            let response = try await rpc.unary(
                MethodPath.Auth.authenticate,
                ByteBuffer(bytes: try request.serializedBytes() as [UInt8]), timeout: timeout)
            next = .done(token: try Etcdserverpb_AuthenticateResponse(answer: response).token)
        } catch let error as RPCClientError
            where error.status.cause == .authenticationOff
        {
            next = .done(token: nil)
        } catch let error as RPCClientError {
            // The call itself was not sent. Only a wrong password is final: another endpoint may accept the login.
            failure = RPCClientError(
                status: error.status, wasSent: error.status.code == .invalidArgument)
        } catch {
            failure = RPCClientError(
                status: RPCStatus(.invalidArgument, "cannot log in: \(error)"), wasSent: true)
        }
        state.withLock { [next] in $0.state = next }
        return failure
    }
}

extension SpineClient.Connection {
    /// Starts a stream, and waits for its first message.
    ///
    /// - Parameter timeout: of the whole stream.
    func stream(
        _ path: String, _ message: ByteBuffer, metadata: RPCMetadata, loginTimeout: Duration,
        timeout: Duration? = nil, firstWithin patience: Duration? = nil
    ) async throws(RPCClientError) -> (first: ByteBuffer?, rest: RPCMessageStream.AsyncIterator) {
        try await login.run(over: rpc, timeout: loginTimeout) { () async throws(RPCClientError) in
            let stream: RPCMessageStream = rpc.serverStreaming(
                path, message, metadata: login.adding(to: metadata), timeout: timeout)
            var messages = stream.makeAsyncIterator()
            guard let patience else {
                let first = try await messages.next()
                return (first, messages)
            }
            let first: ByteBuffer? = try await stream.next(within: patience).get()
            return (first, messages)
        }
    }
}

extension RPCMessageStream {
    /// Cancels the call if no message arrives in time. A call's own deadline would end a healthy stream too.
    fileprivate func next(within limit: Duration) async -> Result<ByteBuffer?, RPCClientError> {
        let silence = RPCClientError(
            status: RPCStatus(.unavailable, "no response within the timeout"), wasSent: true)
        return await withTaskGroup(of: Result<ByteBuffer?, RPCClientError>.self) { group in
            group.addTask {
                var messages = makeAsyncIterator()
                do throws(RPCClientError) { return .success(try await messages.next()) } catch {
                    return .failure(error)
                }
            }
            group.addTask {
                try? await Task.sleep(for: limit)
                return .failure(silence)
            }
            defer { group.cancelAll() }
            return await group.next() ?? .failure(silence)
        }
    }
}
