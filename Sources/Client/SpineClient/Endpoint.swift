import Logging
import NIOPosix
import RPC
import TransportSecurity
import WireProtocol

/// Where a node is found.
struct Endpoint: Hashable, Sendable {
    var host: String
    var port: Int
    /// nil: the text had no scheme, and the client's settings decide.
    var isSecure: Bool?
    /// `host` is the path of a Unix socket, and `port` is 0.
    var isSocket = false

    /// `host:port`, `http://host:port`, `https://host:port`, `unix://path` or `unixs://path`.
    init(_ text: String) throws(SpineError) {
        if let scheme = ["unix://", "unixs://"].first(where: text.hasPrefix) {
            host = String(text.dropFirst(scheme.count))
            port = 0
            isSecure = scheme == "unixs://"
            isSocket = true
            guard (1...107).contains(host.utf8.count), !host.utf8.contains(0) else {
                throw SpineError(
                    code: .invalidArgument,
                    message: "endpoint \(text) must be \(scheme)PATH with a path of 1 to 107 bytes")
            }
            return
        }
        var rest = text[...]
        for (scheme, isSecure) in [("https://", true), ("http://", false)]
        where rest.hasPrefix(scheme) {
            rest = rest.dropFirst(scheme.count)
            self.isSecure = isSecure
        }
        while rest.last == "/" { rest = rest.dropLast() }
        guard let colon = rest.lastIndex(of: ":"), colon != rest.startIndex,
            let port = Int(rest[rest.index(after: colon)...]), (1...65535).contains(port),
            !rest.contains("/")
        else {
            throw SpineError(
                code: .invalidArgument, message: "endpoint \(text) must be HOST:PORT")
        }
        var host = rest[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") { host = host.dropFirst().dropLast() }
        self.host = String(host)
        self.port = port
    }

    func makeClient(settings: RPCClientSettings, security: ClientSecurity?) -> RPCClient {
        let group = MultiThreadedEventLoopGroup.singleton
        let logger = Logger(label: "spine.client") { _ in SwiftLogNoOpLogHandler() }
        return isSocket
            ? RPCClient(
                socketPath: host, settings: settings, security: security, group: group,
                logger: logger)
            : RPCClient(
                host: host, port: port, settings: settings, security: security, group: group,
                logger: logger)
    }

    var description: String {
        if isSocket { return "\(isSecure == true ? "unixs" : "unix")://\(host)" }
        return host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }
}

extension SpineClient {
    /// Throws if credentials would reach another host without TLS, although nobody has chosen that with `http://`.
    package static func refuseClearText(to endpoints: [String], _ security: Security?)
        throws(SpineError)
    {
        for text in endpoints where security == nil {
            let endpoint: Endpoint = try Endpoint(text)
            guard endpoint.isSecure == nil, !Spine_V1_FHIRPortsResponse.isLoopback(endpoint.host)
            else { continue }
            throw SpineError(
                code: .invalidArgument,
                message: "the password or token would reach \(endpoint.host) in clear text. "
                    + "Write the endpoint as https://\(text), or as http://\(text) to choose clear text"
            )
        }
    }
}
