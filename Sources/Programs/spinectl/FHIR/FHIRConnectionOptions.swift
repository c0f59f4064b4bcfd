import SpineFHIR
import ArgumentParser
import FHIRTools
import Foundation
import OperatorTools
import SpineClient
import Threading

/// How the FHIR port is reached.
struct FHIRConnectionOptions: ParsableArguments {
    private static let defaultEndpoint = "localhost:2379"

    @Option(
        help:
            "Comma-separated HOST:PORT of client ports. Each member is asked for its FHIR port. (default: the context's, or \(defaultEndpoint))"
    )
    var endpoints: String?
    @Option(
        help:
            "Comma-separated FHIR base URLs, tried in turn. (default: $SPINE_FHIR_URL, the context's, or those of the endpoints)"
    )
    var url: String?
    @Option(help: ContextSelection.help)
    var context: String?
    @Option(
        name: .customLong("timeout"),
        help: ArgumentHelp(
            "Seconds to wait for a response, and to keep retrying a request. (default: 60, but 3 until a server has accepted a connection)",
            valueName: "timeout"))
    var namedTimeout: Double?
    @Option(help: "PEM file of the CAs that sign the server's certificate.")
    var cacert: String?
    @Option(help: "PEM file of the client certificate.")
    var cert: String?
    @Option(help: "PEM file of that certificate's key.")
    var key: String?
    @Option(help: "File that holds a bearer token. SPINE_FHIR_TOKEN may hold the token instead.")
    var tokenFile: String?

    private var timeout: Double { namedTimeout ?? 60 }

    private var firstContactSeconds: Double { namedTimeout ?? 3 }

    /// `--context` and `--endpoints` come before the environment.
    private var namedURL: String? {
        guard url == nil, context == nil, endpoints == nil else { return url }
        return ProcessInfo.processInfo.environment["SPINE_FHIR_URL"]
    }

    func validate() throws {
        guard (cert ?? "").isEmpty == (key ?? "").isEmpty else {
            throw ValidationError("--cert and --key must be given together")
        }
        guard timeout > 0, timeout <= 3600 else {
            throw ValidationError("--timeout must be between 0 and 3600 seconds")
        }
        guard url == nil || endpoints == nil else {
            throw ValidationError("give only one of --url and --endpoints")
        }
        guard let namedURL else { return }
        guard url != nil || ContextSelection.variable("SPINE_CONTEXT") == nil else {
            throw ValidationError(
                "both SPINE_FHIR_URL and SPINE_CONTEXT are set; give --url or --context")
        }
        do { _ = try Servers.bases(namedURL) } catch { throw ValidationError("\(error)") }
    }

    /// Blocks.
    func servers() throws -> Servers {
        let selection = try ContextSelection.select(
            named: context, hasAddress: namedURL != nil || endpoints != nil)
        let stored = selection?.context[.tokenFile]
        let named = tokenFile ?? (selection?.isExplicit == true ? stored : nil)
        let token =
            named.map(AccessToken.file)
            ?? ContextSelection.variable("SPINE_FHIR_TOKEN").map(AccessToken.text)
            ?? stored.map(AccessToken.file)
        let urls = try namedURL ?? urls(in: selection, hasToken: token != nil)
        // The context's certificates may be for the client port alone.
        let tls = try Servers.bases(urls).contains(where: \.isSecure) ? selection?.context : nil
        return try Servers(
            urls: urls, timeout: timeout, cacert: cacert ?? tls?[.cacert] ?? "",
            cert: cert ?? tls?[.cert] ?? "", key: key ?? tls?[.key] ?? "", token: token,
            outage: Outage(firstContactSeconds: firstContactSeconds) { complain(printable($0)) })
    }

    private func urls(in selection: ContextSelection?, hasToken: Bool) throws -> String {
        let stored: ClusterContext? = selection?.context
        if endpoints == nil, let urls = stored?[.fhirURL] { return urls }
        func path(_ option: String?, _ field: ClusterContext.Field) -> String? {
            (option ?? stored?[field]).flatMap { $0.isEmpty ? nil : $0 }
        }
        let files = SpineClient.Security(
            authorities: path(cacert, .cacert), certificate: path(cert, .cert), key: path(key, .key)
        )
        let security: SpineClient.Security? =
            files.authorities != nil || files.certificate != nil ? files : nil
        let finder = FHIRPortFinder(security: security, timeout: .seconds(min(timeout, 10)))
        if endpoints == nil, let selection, stored?[.endpoints] == nil {
            return try selection.required(.fhirURL, or: "--url or --endpoints")
        }
        let named: String = endpoints ?? stored?[.endpoints] ?? Self.defaultEndpoint
        if hasToken {
            try SpineClient.refuseClearText(
                to: named.split(separator: ",").map(String.init), security)
        }
        let patience = Duration.seconds(firstContactSeconds)
        return try waitFor { try await finder.urls(of: named, retryingFor: patience) }
    }
}
