import AsyncHTTPClient
import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix
import TransportSecurity

/// Requests of a client library to its own cluster. They use no proxy, and the TLS settings that the client was made with.
extension OutgoingClient {
    package struct WholeResponse: Sendable {
        package var status: Int
        package var headers: HTTPHeaders
        /// nil if it exceeds the limit.
        package var body: [UInt8]?
    }

    package struct DirectFailure: Error {
        package var cause: String
        /// false only if the server certainly has not received the request.
        package var mayBeSent: Bool

        init(_ error: any Error) {
            let own = error as? HTTPClientError
            let beforeSending: [HTTPClientError?] = [
                .connectTimeout, .tlsHandshakeTimeout, .getConnectionFromPoolTimeout,
                .alreadyShutdown, .invalidURL,
            ]
            cause =
                own?.shortDescription ?? HandshakeFailure.describe(error)
                ?? ErrorText.describe(error)
            mayBeSent =
                !(beforeSending.contains(own) || error is NIOConnectionError
                || (error as? IOError)?.errnoCode == ECONNREFUSED
                || HandshakeFailure.isRefusal(error))
        }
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
