import AccessControl
import ArgumentParser
import NodeRuntime
import RPC

/// The host names under which a member serves HTTP while authentication is off (docs/security.md, "Web pages").
struct OriginOptions: ParsableArguments {
    @Option(
        help:
            "Comma-separated host names under which browsers may use the console, the JSON gateway and FHIR while authentication is off, beside localhost, IP addresses and the hosts of --advertise-client-urls and --fhir-base-url.",
        transform: Self.hostNames)
    var consoleHosts: [String]?
    @Option(
        help:
            "Like --console-hosts, but every HTTP client must then use one of the member's names while authentication is off. Empty or * checks browsers only.",
        transform: { (text: String) -> [String] in
            try text.isEmpty || text == "*" ? [] : Self.hostNames(text)
        })
    var hostWhitelist: [String]?

    func policy(_ node: Node, access: AccessController, fhirBaseURL: String?) -> OriginPolicy {
        var hosts = node.configuration.advertiseClientURLs.map(\.host)
        hosts += (consoleHosts ?? []) + (hostWhitelist ?? [])
        if let authority = fhirBaseURL?.split(separator: "/").dropFirst().first {
            hosts.append(String(authority.prefix { $0 != ":" }))
        }
        return OriginPolicy(hosts: hosts, checksAllClients: hostWhitelist?.isEmpty == false) {
            access.isEnabled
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
