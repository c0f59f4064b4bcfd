import AccessControl
import ArgumentParser
import NodeRuntime
import RPC

/// The host names under which a member serves HTTP while authentication is off (docs/security.md, "Web pages").
struct OriginOptions: ParsableArguments {
    @Option(
        help:
            "Comma-separated host names under which HTTP is served while authentication is off, beside localhost, IP addresses and the hosts of the listen URLs, --advertise-client-urls and --fhir-base-url.",
        transform: Self.hostNames)
    var consoleHosts: [String]?
    @Option(
        help: "etcd's name for --console-hosts. With *, only browsers must use a known name.",
        transform: { (text: String) -> [String] in
            try text.isEmpty || text == "*" ? [text] : Self.hostNames(text)
        })
    var hostWhitelist: [String]?

    func policy(_ node: Node, access: AccessController, fhirURLs: [HostPort], fhirBaseURL: String?)
        -> OriginPolicy
    {
        let urls: [HostPort] =
            node.configuration.advertiseClientURLs + node.configuration.listenClientURLs + fhirURLs
        var hosts: [String] = urls.map(\.host) + (consoleHosts ?? []) + (hostWhitelist ?? [])
        if let authority = fhirBaseURL?.split(separator: "/").dropFirst().first {
            hosts.append(String(authority.prefix { $0 != ":" }))
        }
        return OriginPolicy(
            hosts: hosts, checksPrograms: hostWhitelist != ["*"], network: access.network,
            hasIssuer: access.hasIssuer
        ) {
            access.authentication
        }
    }

    @Sendable private static func hostNames(_ text: String) throws -> [String] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map { name in
            let isValid = name.allSatisfy {
                $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0))
            }
            guard isValid, 1...253 ~= name.utf8.count else {
                throw ValidationError(
                    "'\(name)' is not a host name without a scheme or port, such as spine.example")
            }
            return String(name)
        }
    }
}
