import AsyncHTTPClient
import Foundation
import NIOCore
import NIOHTTP1
import Primitives
import TransportSecurity
import XMLReading

/// One HTTP request whose response fits in memory.
struct HTTPExchange: Sendable {
    struct Response: Sendable {
        var status: UInt
        /// nil if it exceeds `responseBytesMax`.
        var body: Bytes?
        /// Of the object, in the response to a HEAD request.
        var contentLength: Int?

        var xml: XMLTree? { body.flatMap { try? XMLTree.parse($0) } }
    }

    /// Never shut down: its idle connections close by themselves. It follows no redirects, since a signature is
    /// valid for one host.
    private static let client: HTTPClient = {
        var configuration = HTTPClient.Configuration(
            redirectConfiguration: .disallow,
            timeout: .init(connect: .seconds(5), read: .seconds(20), write: .seconds(20)))
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 32
        configuration.connectionPool.retryConnectionEstablishment = false
        return HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
    }()

    var method = HTTPMethod.GET
    var url: String
    var headers: [(String, String)] = []
    var body: Bytes = []
    var responseBytesMax = 1 << 20
    /// Until the response's head arrives.
    var timeoutSeconds: Int64 = 600
    /// A PEM file of certificate authorities; nil for the system's.
    var authorities: String?

    func send() async throws -> Response {
        var request = HTTPClientRequest(url: url)
        request.method = method
        request.headers = HTTPHeaders(headers)
        if !body.isEmpty { request.body = .bytes(ByteBuffer(bytes: body)) }
        if let authorities { request.tlsConfiguration = clientConfiguration(trusting: authorities) }
        let response = try await Self.client.execute(request, timeout: .seconds(timeoutSeconds))
        let status = response.status.code
        let limit = status == 200 ? responseBytesMax : 1 << 20
        let stated = response.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
        if method == .HEAD { return Response(status: status, body: [], contentLength: stated) }
        guard stated <= limit else { return Response(status: status, body: nil) }
        var bytes: Bytes = []
        bytes.reserveCapacity(max(stated, 0))
        for try await buffer in response.body {
            buffer.withUnsafeReadableBytes { bytes.append(contentsOf: $0) }
            guard bytes.count <= limit else { return Response(status: status, body: nil) }
        }
        return Response(status: status, body: bytes)
    }

    /// Percent-encodes all but RFC 3986's unreserved characters, as Signature Version 4 requires.
    static func escaped(_ text: String, keepingSlashes: Bool = false) -> String {
        var output = ""
        for byte in text.utf8 {
            let character = Character(Unicode.Scalar(byte))
            if byte < 0x80,
                character.isLetter || character.isNumber || "-._~".contains(character)
                    || keepingSlashes && character == "/"
            {
                output.append(character)
            } else {
                output += "%" + Hex.encode([byte]).uppercased()
            }
        }
        return output
    }
}

extension XMLTree {
    var elements: [XMLTree] {
        children.compactMap { if case .element(let element) = $0 { element } else { nil } }
    }

    func child(_ local: String) -> XMLTree? { elements.first { $0.name.local == local } }

    func text(of local: String) -> String? {
        child(local)?.children.map { if case .text(let text) = $0 { text } else { "" } }.joined()
    }
}
