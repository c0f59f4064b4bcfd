import NIOCore
import RPC

/// Listen URLs, which may name Unix sockets.
extension HostPort {
    /// `sun_path` has 108 bytes, and the last is a NUL (unix(7)).
    private static let socketPathBytesMax = 107

    /// A comma-separated list of `http://` and `https://` URLs, and of `unix://PATH` and
    /// `unixs://PATH`. As in etcd, `unix://localhost:2379` is a file in the working directory.
    package static func listWithSockets(
        _ text: String, flag: String
    ) throws(ConfigurationError) -> [HostPort] {
        var urls: [HostPort] = []
        for part in text.split(separator: ",") {
            guard let scheme = ["unix://", "unixs://"].first(where: part.hasPrefix) else {
                urls.append(try HostPort(url: String(part), flag: flag))
                continue
            }
            let path = part.dropFirst(scheme.count)
            guard (1...socketPathBytesMax).contains(path.utf8.count) else {
                throw ConfigurationError(
                    "\(flag): \(part) must be \(scheme)PATH with a path of 1 to "
                        + "\(socketPathBytesMax) bytes")
            }
            var url = HostPort(host: "localhost", port: 0, isSecure: scheme == "unixs://")
            url.socketPath = String(path)
            urls.append(url)
        }
        guard !urls.isEmpty else { throw ConfigurationError("\(flag): needs at least one URL") }
        return urls
    }

    /// Whether only this host can reach it. A name other than `localhost` may resolve to anything.
    package var isLocal: Bool {
        host.lowercased() == "localhost"
            || (try? SocketAddress(ipAddress: host, port: 0))?.isLocal == true
    }

    /// Whether another host could pose as the member with this peer URL.
    var isUnprotected: Bool { !isSecure && !isLocal }

    /// The addresses to bind for these URLs, each once.
    ///
    /// `localhost` stands for 127.0.0.1, and for ::1 if the machine has it: clients differ in which
    /// they try, and the resolver would give a listener only one of them.
    package static func listeners(for urls: [HostPort]) -> [HostPort] {
        let loopback = ["127.0.0.1"] + (hasIPv6Loopback ? ["::1"] : [])
        var seen: Set<HostPort> = []
        return urls.flatMap { url in
            url.socketPath == nil && url.host == "localhost"
                ? loopback.map { HostPort(host: $0, port: url.port, isSecure: url.isSecure) }
                : [url]
        }.filter { seen.insert($0).inserted }
    }

    private static let hasIPv6Loopback: Bool = {
        guard let address = try? SocketAddress(ipAddress: "::1", port: 0) else { return false }
        return PortCheck.bindOnce(address) == nil
    }()
}
