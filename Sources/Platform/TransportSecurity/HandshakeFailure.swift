import NIOSSL

/// What an operator can do about a connection that TLS refuses.
package enum HandshakeFailure {
    /// What BoringSSL calls it, and what that means for whoever dialled.
    private static let meanings: [(name: String, meaning: String)] = [
        (
            "CERTIFICATE_VERIFY_FAILED",
            "the server's certificate is not signed by a trusted certificate authority"
        ),
        ("WRONG_VERSION_NUMBER", "the server does not use TLS on this port"),
        ("HTTP_REQUEST", "the server does not use TLS on this port"),
        ("CERTIFICATE_REQUIRED", "the server requires a client certificate"),
        ("UNKNOWN_CA", "the server does not trust the client certificate's authority"),
        ("BAD_CERTIFICATE", "the server rejected the client certificate, or requires one"),
        ("CERTIFICATE_EXPIRED", "the server reports that the client certificate has expired"),
        ("UNSUPPORTED_PROTOCOL", "the server supports neither TLS 1.2 nor TLS 1.3"),
    ]

    /// Whether the handshake failed, so that the server has read no request.
    package static func isRefusal(_ error: any Error) -> Bool {
        switch error {
        case NIOSSLError.handshakeFailed, is NIOSSLExtraError: true
        // In TLS 1.3 a server refuses a client certificate after the client's half of the handshake.
        case is BoringSSLError: meanings.contains { "\(error)".contains($0.name) }
        default: false
        }
    }

    /// nil: the error is not about TLS, or only says that the connection ended in the middle.
    package static func describe(_ error: any Error) -> String? {
        switch error {
        case NIOSSLError.uncleanShutdown, NIOSSLError.writeDuringTLSShutdown: return nil
        case let refusal as TransportSecurityError: return refusal.description
        case is NIOSSLExtraError:
            return "the server's certificate does not name this host: \(ErrorText.describe(error))"
        case is NIOSSLError, is BoringSSLError:
            let text = "\(error)"
            return meanings.first { text.contains($0.name) }?.meaning
                ?? "TLS failed: \(ErrorText.describe(error))"
        default: return nil
        }
    }
}
