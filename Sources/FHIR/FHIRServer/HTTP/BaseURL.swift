import RPC
import FHIRDatabase

/// The URL at which a client reaches the service, which links and `Location` start with.
package enum BaseURL {
    /// `--fhir-base-url` without a slash at the end; nil unless it is `http[s]://host[:port][/path]`.
    package static func checked(_ text: String) -> String? {
        guard let scheme = ["http://", "https://"].first(where: { text.hasPrefix($0) }) else {
            return nil
        }
        let rest = text.dropFirst(scheme.count)
        let authority = String(rest.prefix { $0 != "/" })
        guard split(authority) != nil, let path = path(String(rest.dropFirst(authority.count)))
        else { return nil }
        return scheme + authority + path
    }

    /// From `Forwarded` (RFC 7239), else `X-Forwarded-*`, else `Host`. Of several values the first
    /// counts: the proxy nearest to the client wrote it.
    static func of(_ head: ServerRequest, isSecure: Bool, mount: String) throws(FHIRFailure)
        -> String
    {
        if let host = head.authority, isPlain(host),
            !forwardingFields.contains(where: head.headers.contains)
        {
            var url: String = isSecure ? "https://" : "http://"
            url.reserveCapacity(9 + host.utf8.count + mount.utf8.count)
            url += host
            url += "/"
            url += mount
            return url
        }
        func first(_ name: MessageHeaders.Name) -> String? {
            head.headers[name].flatMap { HeaderElement.split($0, at: ",").first }
                .flatMap { $0.isEmpty ? nil : $0 }
        }
        let forwarded = first(.forwarded).map { HeaderElement($0).parameters } ?? [:]
        let scheme =
            (forwarded["proto"] ?? first(.forwardedProto))?.lowercased()
            ?? (isSecure ? "https" : "http")
        guard scheme == "http" || scheme == "https" else {
            throw invalid("The protocol in Forwarded or X-Forwarded-Proto", "http or https")
        }
        let direct = head.authority.flatMap { $0.isEmpty ? nil : $0 } ?? "localhost"
        guard var authority = split(direct) else { throw invalid("Host", "host[:port]") }
        if let text = forwarded["host"] ?? first(.forwardedHost) {
            guard let outer = split(text) else {
                throw invalid("The host in Forwarded or X-Forwarded-Host", "host[:port]")
            }
            authority = outer
        }
        if forwarded["host"] == nil, let text = first(.forwardedPort) {
            guard let port = port(text) else { throw invalid("X-Forwarded-Port", "1 to 65535") }
            authority.port = port == (scheme == "https" ? 443 : 80) ? nil : port
        }
        guard let prefix = path(first(.forwardedPrefix) ?? "") else {
            throw invalid("X-Forwarded-Prefix", "a path such as /records")
        }
        let port = authority.port.map { ":\($0)" } ?? ""
        return "\(scheme)://\(authority.host)\(port)\(prefix)/\(mount)"
    }

    private static let forwardingFields: [MessageHeaders.Name] = [
        .forwarded, .forwardedProto, .forwardedHost, .forwardedPort, .forwardedPrefix,
    ]

    /// Whether it is a name or an IPv4 address, with or without a port, that `split` would not change.
    private static func isPlain(_ authority: String) -> Bool {
        var authority: String = authority
        return authority.withUTF8 { bytes in
            let end: Int = bytes.firstIndex(of: UInt8(ascii: ":")) ?? bytes.count
            guard 1...255 ~= end, bytes[..<end].allSatisfy({ $0.isAlphanumeric(or: "-._") })
            else { return false }
            if end == bytes.count { return true }
            let digits: Slice<UnsafeBufferPointer<UInt8>> = bytes[(end + 1)...]
            return 1...5 ~= digits.count && digits.first != 0x30
                && digits.allSatisfy { 0x30...0x39 ~= $0 }
                && digits.reduce(0) { $0 * 10 + Int($1 - 0x30) } <= 65_535
        }
    }

    private static func invalid(_ subject: String, _ form: String) -> FHIRFailure {
        FHIRFailure(400, .value, "\(subject) must be \(form)")
    }

    private static func split(_ authority: String) -> (host: String, port: UInt16?)? {
        var host = authority
        var number: UInt16?
        if !authority.hasSuffix("]"), let colon = authority.lastIndex(of: ":") {
            host = String(authority[..<colon])
            number = port(String(authority[colon...].dropFirst()))
            if number == nil { return nil }
        }
        let isValid =
            host.hasPrefix("[") && host.hasSuffix("]")
            ? host.dropFirst().dropLast().isAlphanumeric(or: ":.") : host.isAlphanumeric(or: "-._")
        return isValid && host.utf8.count <= 255 ? (host, number) : nil
    }

    private static func port(_ text: String) -> UInt16? {
        guard text.isAlphanumeric(or: ""), let number = UInt16(text), number > 0 else { return nil }
        return number
    }

    /// Empty, or `/a/b` without a slash at the end.
    private static func path(_ text: String) -> String? {
        let path = text.hasSuffix("/") ? String(text.dropLast()) : text
        let segments = path.split(separator: "/", omittingEmptySubsequences: false)
        let isValid = segments.dropFirst().allSatisfy {
            $0.isAlphanumeric(or: "-._~") && $0 != "." && $0 != ".."
        }
        return isValid && segments.first == "" && path.utf8.count <= 255 ? path : nil
    }
}
