import Glibc
import NIOCore
import NIOPosix
import NIOSSL

/// Describes any error for a message or a log line.
///
/// Interpolating a library's error prints Swift types, such as `SingleConnectionFailure(target: …)`.
/// This is in the lowest target that sees the errors of both NIO and NIOSSL.
package enum ErrorText {
    package static func describe(_ error: any Error) -> String {
        switch error {
        case let error as IOError:
            return String(cString: strerror(error.errnoCode))
        case let error as NIOConnectionError:
            return connectionFailure(error)
        case let error as SocketAddressError.UnknownHost:
            return "cannot resolve \(error.host): \(error.errorDescription)"
        case ChannelError.connectTimeout(let limit):
            return "timed out after \(limit.nanoseconds / 1_000_000) ms"
        case is CancellationError:
            return "cancelled"
        case NIOSSLError.handshakeFailed(let cause), NIOSSLError.shutdownFailed(let cause):
            return describe(cause)
        case BoringSSLError.sslError(let stack), BoringSSLError.unknownError(let stack),
            BoringSSLError.invalidSNIName(let stack), BoringSSLError.failedToSetALPN(let stack):
            return stack.isEmpty ? "unknown TLS error" : distinct(stack.map(reason))
        case let error as NIOSSLExtraError:
            // "NIOSSLExtraError.name" or "NIOSSLExtraError.name: explanation"
            let parts = error.description.drop { $0 != "." }.dropFirst()
                .split(separator: ": ", maxSplits: 1)
            return parts.count == 2 ? String(parts[1]) : words(parts.joined())
        default:
            return text(of: error)
        }
    }

    /// The same for a reason or an alarm that is not an `Error`.
    package static func describe(value: Any) -> String {
        (value as? any Error).map { describe($0) } ?? text(of: value)
    }

    /// A host may have several addresses, and a lookup may fail for one address family only.
    private static func connectionFailure(_ error: NIOConnectionError) -> String {
        if !error.connectionErrors.isEmpty {
            return distinct(error.connectionErrors.map { describe($0.error) })
        }
        return (error.dnsAError ?? error.dnsAAAAError).map { describe($0) }
            ?? "\(error.host) has no address"
    }

    /// The reason in "Error: 1 error:100000f7:SSL routines:OPENSSL_internal:REASON at file:line".
    private static func reason(_ error: BoringSSLInternalError) -> String {
        let text = error.description
        guard let marker = text.firstRange(of: "OPENSSL_internal:") else {
            return String(text.trimmingPrefix("Error:").drop { $0 == " " })
        }
        return text[marker.upperBound...].prefix { $0 != " " }.lowercased()
            .replacing("_", with: " ")
    }

    /// A value's own description, or else its case or type in words, followed by its fields.
    private static func text(of value: Any) -> String {
        let mirror = Mirror(reflecting: value)
        let name = "\(mirror.subjectType)"
        if let described = value as? any CustomStringConvertible,
            !described.description.hasPrefix("\(name)(")
        {
            return described.description
        }
        switch (mirror.displayStyle, mirror.children.first) {
        case (.enum?, let payload?):
            return "\(words(payload.label ?? name)): \(describe(value: payload.value))"
        case (.enum?, nil):
            return words("\(value)")
        case (.optional?, let wrapped):
            return wrapped.map { describe(value: $0.value) } ?? "none"
        default:
            guard !(value is any Error) else { return words(name) }
            return mirror.children.map { label, value in
                guard let label, !label.hasPrefix(".") else { return describe(value: value) }
                return "\(words(label)) \(describe(value: value))"
            }.joined(separator: ", ")
        }
    }

    /// "invalidUTF8String" becomes "invalid UTF8 string".
    private static func words(_ identifier: String) -> String {
        let letters = Array(identifier)
        var words = [""]
        for (index, letter) in letters.enumerated() {
            if index > 0, letter.isUppercase,
                letters[index - 1].isLowercase
                    || letters.dropFirst(index + 1).first?.isLowercase == true
            {
                words.append("")
            }
            words[words.count - 1].append(letter)
        }
        return words.map { $0.contains(where: \.isLowercase) ? $0.lowercased() : $0 }
            .joined(separator: " ")
    }

    private static func distinct(_ reasons: [String]) -> String {
        var seen = Set<String>()
        return reasons.filter { seen.insert($0).inserted }.joined(separator: "; ")
    }
}
