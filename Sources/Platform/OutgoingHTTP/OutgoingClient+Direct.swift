import AsyncHTTPClient
import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix
import TransportSecurity

/// Requests of a client library or a tool to its own cluster. They use no proxy, and the TLS settings that the client was made with.
extension OutgoingClient {
    package struct WholeResponse: Sendable {
        package var status: Int
        package var headers: HTTPHeaders
        /// nil if it exceeds the limit.
        package var body: [UInt8]?
    }

    package struct DirectFailure: Error, CustomStringConvertible {
        package var cause: String
        /// false only if the server certainly has not received the request.
        package var mayBeSent: Bool

        package var description: String { cause }

        package init(_ error: any Error) {
            let own = error as? HTTPClientError
            let beforeSending: [HTTPClientError?] = [
                .connectTimeout, .tlsHandshakeTimeout, .getConnectionFromPoolTimeout,
                .alreadyShutdown, .invalidURL,
            ]
            cause = HandshakeFailure.describe(error) ?? OutgoingClient.describe(error)
            mayBeSent =
                !(beforeSending.contains(own) || error is NIOConnectionError
                || (error as? IOError)?.errnoCode == ECONNREFUSED
                || HandshakeFailure.isRefusal(error))
        }
    }

    /// - Parameter overSocket: the URLs are `http+unix`. With `security`, the certificate must name `localhost`.
    package static func toCluster(
        security: ClientSecurity?, connectTimeout: Duration, overSocket: Bool = false
    ) -> OutgoingClient {
        OutgoingClient { configuration in
            configuration.tlsConfiguration = security?.configuration
            configuration.httpVersion = .http1Only
            configuration.timeout.connect = TimeAmount(connectTimeout)
            configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 64
            // The server closes a connection after 60 idle seconds, which could cut off a write.
            configuration.connectionPool.idleTimeout = .seconds(30)
            // The library's spans would hold URLs, which name patients.
            configuration.tracing.tracer = nil
            guard overSocket, let security else { return }
            // With `https+unix`, the library has no name to check the certificate against.
            configuration.http1_1ConnectionDebugInitializer = { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        security.makeHandler(host: "localhost"), position: .first)
                }
            }
        }
    }

    /// A GET request. A response above the limit is a failure.
    package func getDirectly(
        _ url: String, headers: [(String, String)], timeout: Duration, responseBytesMax: Int
    )
        async throws(DirectFailure) -> (status: Int, body: [UInt8])
    {
        var request = HTTPClientRequest(url: url)
        request.headers = HTTPHeaders(headers)
        let response = try await exchangeDirectly(
            request, timeout: timeout, responseBytesMax: responseBytesMax)
        guard let body = response.body else {
            throw DirectFailure(OutgoingError("the response exceeds \(responseBytesMax) bytes"))
        }
        return (response.status, body)
    }

    /// - Parameter timeout: until the response's last byte arrives.
    package func exchangeDirectly(
        _ request: HTTPClientRequest, timeout: Duration, responseBytesMax: Int
    ) async throws(DirectFailure) -> WholeResponse {
        do {
            return try await withThrowingTaskGroup(of: WholeResponse.self) { tasks in
                tasks.addTask {
                    let response = try await self.direct.execute(request, deadline: .distantFuture)
                    var whole = WholeResponse(
                        status: Int(response.status.code), headers: response.headers)
                    var bytes: [UInt8] = []
                    for try await buffer in response.body {
                        buffer.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
                        guard bytes.count <= responseBytesMax else { return whole }
                    }
                    whole.body = bytes
                    return whole
                }
                tasks.addTask {
                    try await Task.sleep(for: timeout)
                    throw HTTPClientError.deadlineExceeded
                }
                defer { tasks.cancelAll() }
                guard let first = try await tasks.next() else { throw CancellationError() }
                return first
            }
        } catch {
            throw DirectFailure(error)
        }
    }
}
