extension Spine_V1_FHIRPortsResponse {
    /// - Parameter clientHosts: where the client port listens.
    package init(listeners: [(host: String, port: Int, isSecure: Bool)], clientHosts: [String]) {
        self.init()
        let hasRemoteClients = !clientHosts.allSatisfy(Self.isLoopback)
        for listener in listeners {
            var port = Port()
            (port.number, port.tls) = (UInt32(listener.port), listener.isSecure)
            port.localOnly = hasRemoteClients && Self.isLoopback(listener.host)
            if !ports.contains(port) { ports.append(port) }
        }
    }

    /// The hosts that `local_only` concerns, at the member and at its client.
    package static func isLoopback(_ host: String) -> Bool {
        host.lowercased() == "localhost" || host == "::1"
            || host.hasPrefix("127.") && host.allSatisfy { $0 == "." || $0.isNumber }
    }
}
