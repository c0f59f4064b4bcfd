import Dispatch
import Foundation
import NIOCore
import OutgoingHTTP
import TransportSecurity

/// Where the identity provider's public keys are read from.
package enum KeySetSource: Sendable, CustomStringConvertible {
    case file(String)
    case url(String)

    /// The provider responded with another status than 200.
    struct Refusal: Error, CustomStringConvertible {
        let response: HTTPExchange.Response

        var description: String { response.summary }
    }

    /// A larger key set is refused.
    static let bytesMax = 1 << 20
    /// For a whole download.
    static let timeout = Duration.seconds(5)

    /// A path, an https URL, or an http URL on loopback.
    package init(_ text: String) throws(BearerError) {
        guard text.contains("://") else {
            self = .file(text)
            return
        }
        guard Self.isProtected(url: text) else {
            throw BearerError(
                "expected a file, an https URL or an http URL on loopback, without credentials")
        }
        self = .url(text)
    }

    /// Whether it is an https URL or an http URL on loopback, without credentials.
    package static func isProtected(url: String) -> Bool {
        guard let parts = URLComponents(string: url), parts.user == nil, parts.password == nil,
            let host = parts.percentEncodedHost?.lowercased(), !host.isEmpty
        else { return false }
        let isLoopback =
            ["localhost", "[::1]", "::1"].contains(host)
            || host.hasPrefix("127.") && (try? SocketAddress(ipAddress: host, port: 0)) != nil
        let scheme = parts.scheme?.lowercased()
        return scheme == "https" || scheme == "http" && isLoopback
    }

    /// Without a URL's query, which may hold a secret.
    package var description: String {
        switch self {
        case .file(let path): path
        case .url(let url): String(url.prefix { $0 != "?" })
        }
    }

    /// - Parameter authorities: a PEM file of CAs; nil for the system's.
    func read(authorities: String?) async throws -> [UInt8] {
        switch self {
        case .file(let path):
            return try await withCheckedThrowingContinuation { continuation in
                DispatchQueue.global().async {
                    continuation.resume(with: Result { try Self.readFile(path) })
                }
            }
        case .url(let url):
            return try await withThrowingTaskGroup(of: [UInt8].self) { group in
                group.addTask { try await Self.download(url, authorities: authorities) }
                group.addTask {
                    try await Task.sleep(for: Self.timeout)
                    throw BearerError("no complete response within \(Self.timeout)")
                }
                defer { group.cancelAll() }
                return try await group.next() ?? []
            }
        }
    }

    /// Blocks.
    static func readFile(_ path: String) throws(BearerError) -> [UInt8] {
        guard let file = fopen(path, "re") else {
            throw BearerError(String(cString: strerror(errno)))
        }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 8_192)
        while case let count = fread(&chunk, 1, 8_192, file), count > 0 {
            bytes += chunk[..<count]
            guard bytes.count <= bytesMax else { throw tooLarge }
        }
        guard ferror(file) == 0 else { throw BearerError(String(cString: strerror(errno))) }
        return bytes
    }

    private static var tooLarge: BearerError { BearerError("it is larger than \(bytesMax) bytes") }

    private static func download(_ url: String, authorities: String?) async throws -> [UInt8] {
        let response = try await HTTPExchange(
            .keySet, url: url, headers: [("Accept", "application/jwk-set+json, application/json")],
            responseBytesMax: bytesMax, authorities: authorities,
            secrets: RemoteText.secrets(inQueryOf: url)
        ).send(retrying: .quick)
        guard response.status == 200 else { throw Refusal(response: response) }
        guard let body = response.body else { throw tooLarge }
        return body
    }
}
