import SpineClient
import WireProtocol

/// Finds the FHIR base URLs of members from their client endpoints. It sends no password or token, and each URL has the
/// host of its endpoint, so a member cannot direct a client's token to another host.
package struct FHIRPortFinder: Sendable {
    /// How much longer the other members may take once one has responded.
    private static let grace = Duration.seconds(1)

    private let security: SpineClient.Security?
    private let timeout: Duration

    /// - Parameter timeout: of each request.
    package init(security: SpineClient.Security?, timeout: Duration) {
        (self.security, self.timeout) = (security, timeout)
    }

    enum Outcome: Sendable {
        case found(url: String)
        case unreachable(cause: String)
        case unusable(cause: String)
    }

    /// - Parameters:
    ///   - list: comma-separated endpoints.
    ///   - patience: how long to retry while a member is unreachable and none has given a URL.
    /// - Returns: comma-separated URLs, in the order of their endpoints.
    package func urls(of list: String, retryingFor patience: Duration) async throws -> String {
        let endpoints: [String] = list.split(separator: ",").map(String.init)
        guard !endpoints.isEmpty else { throw OperatorError("no endpoints were given") }
        let deadline = ContinuousClock.now + patience
        while true {
            var (urls, causes, mayRecover) = ([String](), [String](), false)
            for outcome in try await ask(endpoints) {
                switch outcome {
                case .found(let url): if !urls.contains(url) { urls.append(url) }
                case .unusable(let cause): causes.append(cause)
                case .unreachable(let cause):
                    causes.append(cause)
                    mayRecover = true
                }
            }
            if !urls.isEmpty { return urls.joined(separator: ",") }
            guard mayRecover, ContinuousClock.now < deadline else {
                throw OperatorError(
                    "cannot find the FHIR port: \(causes.joined(separator: "; ")). "
                        + "Give its URL with --url, or with `spinectl context set NAME --fhir-url`")
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    private func ask(_ endpoints: [String]) async throws -> [Outcome] {
        try await withThrowingTaskGroup(of: (index: Int, outcome: Outcome)?.self) { tasks in
            for (index, endpoint) in endpoints.enumerated() {
                tasks.addTask {
                    let outcome = try await ask(endpoint)
                    return (index, outcome)
                }
            }
            defer { tasks.cancelAll() }
            var outcomes: [Int: Outcome] = [:]
            while outcomes.count < endpoints.count, case let result?? = try await tasks.next() {
                outcomes[result.index] = result.outcome
                guard case .found = result.outcome else { continue }
                tasks.addTask {
                    try await Task.sleep(for: Self.grace)
                    return nil
                }
            }
            return endpoints.indices.compactMap { outcomes[$0] }
        }
    }

    private func ask(_ endpoint: String) async throws -> Outcome {
        let address = try SpineClient.address(of: endpoint)
        guard address.port != 0 else {
            return .unusable(cause: "\(endpoint) is a Unix socket, which names no host")
        }
        var settings = SpineClient.Settings()
        (settings.security, settings.timeout) = (security, timeout)
        let client = try SpineClient(endpoints: [endpoint], settings: settings)
        let outcome: Outcome
        do throws(SpineError) {
            let response = try await client.inspect(
                MethodPath.Members.getFHIRPorts, Spine_V1_FHIRPortsRequest(),
                Spine_V1_FHIRPortsResponse.self, timeout: timeout)
            outcome = Self.choose(
                from: response.ports, of: endpoint, host: address.host,
                isSecure: address.isSecure ?? (security != nil))
        } catch {
            let cause: String = error.remedy.map { "\(error): \($0)" } ?? "\(error)"
            outcome =
                error.code == .unavailable ? .unreachable(cause: cause) : .unusable(cause: cause)
        }
        await client.close()
        return outcome
    }

    /// - Parameter isSecure: the endpoint was reached with TLS.
    static func choose(
        from ports: [Spine_V1_FHIRPortsResponse.Port], of endpoint: String, host: String,
        isSecure: Bool
    ) -> Outcome {
        let isLocal = Spine_V1_FHIRPortsResponse.isLoopback(host)
        let reachable = ports.filter { isLocal || !$0.localOnly }
        guard let port = reachable.first(where: { $0.tls == isSecure }) ?? reachable.first else {
            let serves = ports.isEmpty ? "has no FHIR port" : "serves FHIR on loopback only"
            return .unusable(cause: "\(endpoint) \(serves) (see its --listen-fhir-urls)")
        }
        guard port.tls || !isSecure else {
            return .unusable(
                cause:
                    "\(endpoint) has TLS, but its FHIR port \(port.number) would get the token in clear text"
            )
        }
        let name: String = host.contains(":") ? "[\(host)]" : host
        return .found(url: "\(port.tls ? "https" : "http")://\(name):\(port.number)/fhir")
    }
}
