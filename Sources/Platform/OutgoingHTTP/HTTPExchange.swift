import AsyncHTTPClient
import NIOCore
import NIOHTTP1
import Primitives

/// One HTTP request whose response fits in memory.
package struct HTTPExchange: Sendable {
    package struct Response: Sendable {
        package var status: UInt
        /// nil if it exceeds `responseBytesMax`.
        package var body: Bytes?
        /// Of the object, in the response to a HEAD request.
        package var contentLength: Int?
    }

    private static let client = OutgoingClient {
        $0.timeout = .init(connect: .seconds(5), read: .seconds(20), write: .seconds(20))
        $0.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 32
    }

    private let service: OutgoingClient.Service
    private var request: HTTPClientRequest
    private let responseBytesMax: Int
    private let timeoutSeconds: Int64
    private let authorities: String?

    /// - Parameters:
    ///   - timeoutSeconds: until the response's head arrives.
    ///   - authorities: a PEM file of CAs; nil for the system's.
    package init(
        _ service: OutgoingClient.Service, method: HTTPMethod = .GET, url: String,
        headers: [(String, String)], body: Bytes = [],
        responseBytesMax: Int = 1 << 20, timeoutSeconds: Int64 = 600, authorities: String? = nil
    ) {
        request = HTTPClientRequest(url: url)
        (request.method, request.headers) = (method, HTTPHeaders(headers))
        if !body.isEmpty { request.body = .bytes(ByteBuffer(bytes: body)) }
        (self.service, self.responseBytesMax) = (service, responseBytesMax)
        (self.timeoutSeconds, self.authorities) = (timeoutSeconds, authorities)
    }

    package func send() async throws -> Response {
        let response = try await Self.client.execute(
            request, for: service, authorities: authorities, timeout: .seconds(timeoutSeconds))
        let status = response.status.code
        let limit = status == 200 ? responseBytesMax : 1 << 20
        let stated = response.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
        if request.method == .HEAD {
            return Response(status: status, body: [], contentLength: stated)
        }
        guard stated <= limit else { return Response(status: status, body: nil) }
        var bytes: Bytes = []
        bytes.reserveCapacity(max(stated, 0))
        for try await buffer in response.body {
            buffer.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
            guard bytes.count <= limit else { return Response(status: status, body: nil) }
        }
        return Response(status: status, body: bytes)
    }

    /// Repeats the request after a network error, 429 or a server error.
    package func send(retrying policy: RetryPolicy) async throws -> Response {
        var attempts = RetryPolicy.Attempts(policy)
        while true {
            do {
                let response = try await send()
                guard [429, 500, 502, 503, 504].contains(response.status),
                    try await attempts.pause(after: .outage)
                else { return response }
            } catch {
                guard !(error is OutgoingError), try await attempts.pause(after: .outage) else {
                    throw error
                }
            }
        }
    }
}
