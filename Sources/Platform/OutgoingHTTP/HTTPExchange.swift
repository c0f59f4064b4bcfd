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
        package var headers: HTTPHeaders = [:]
        /// The service's protocol allows a retry after this status.
        package var isTransient = false
        var secrets: [String] = []

        package var retryAfter: Duration? { RetryAfter.wait(in: headers) }

        /// The status and the start of the body, for a message.
        package var summary: String {
            RemoteText.describe(
                status: Int(status), body: String(decoding: body ?? [], as: UTF8.self),
                hiding: secrets)
        }

        /// A part of the response, for a message.
        package func quote(_ text: String) -> String { RemoteText.quote(text, hiding: secrets) }
    }

    private static let client = OutgoingClient {
        $0.timeout = .init(connect: .seconds(5), read: .seconds(20), write: .seconds(20))
        $0.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 32
        // Each read passes from the event loop to a task, which at the default of 64 KiB costs more than the copy.
        $0.http1_1ConnectionDebugInitializer = {
            $0.setOption(
                .recvAllocator,
                value: AdaptiveRecvByteBufferAllocator(
                    minimum: 64, initial: 2_048, maximum: 256 << 10))
        }
    }

    private let service: OutgoingClient.Service
    private var request: HTTPClientRequest
    private let responseBytesMax: Int
    private let timeoutSeconds: Int64
    private let authorities: String?
    private let secrets: [String]

    /// - Parameters:
    ///   - timeoutSeconds: until the response's head arrives.
    ///   - authorities: a PEM file of CAs; nil for the system's.
    ///   - secrets: the request's credentials, which no message about the response may show.
    package init(
        _ service: OutgoingClient.Service, method: HTTPMethod = .GET, url: String,
        headers: [(String, String)], body: Bytes = [],
        responseBytesMax: Int = 1 << 20, timeoutSeconds: Int64 = 600, authorities: String? = nil,
        secrets: [String] = []
    ) {
        self.secrets = secrets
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
        var whole = Response(
            status: status, headers: response.headers, isTransient: service.retries(status: status),
            secrets: secrets)
        if request.method == .HEAD {
            (whole.body, whole.contentLength) = ([], stated)
            return whole
        }
        guard stated <= limit else { return whole }
        var bytes: Bytes = []
        bytes.reserveCapacity(max(stated, 0))
        for try await buffer in response.body {
            buffer.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
            guard bytes.count <= limit else { return whole }
        }
        whole.body = bytes
        return whole
    }

    /// Repeats the request after a network error or a transient status, and never before its `Retry-After`.
    ///
    /// - Parameters:
    ///   - mayBeAbsent: the service need not exist, so a network error is final.
    ///   - classify: returns nil for a final response.
    package func send(
        retrying policy: RetryPolicy, mayBeAbsent: Bool = false,
        classify: (Response) -> RetryPolicy.Failure? = { $0.isTransient ? .outage : nil }
    ) async throws -> Response {
        var attempts = RetryPolicy.Attempts(policy)
        while true {
            do {
                let response = try await send()
                guard let failure = classify(response),
                    try await attempts.pause(after: failure, atLeast: response.retryAfter)
                else { return response }
            } catch {
                guard !mayBeAbsent, !(error is OutgoingError),
                    try await attempts.pause(after: .outage)
                else {
                    throw error
                }
            }
        }
    }
}
