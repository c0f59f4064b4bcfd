import ArgumentParser
import FHIRTools
import Foundation
import OperatorTools
import Threading

struct FHIRCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "fhir",
        abstract:
            "Import, load, migrate, export and validate FHIR data; run views; review undone merges; issue tokens.",
        examples: ["spinectl fhir import patients.ndjson"],
        subcommands: [
            FHIRImportCommand.self, FHIRMigrateCommand.self, FHIRExportCommand.self,
            FHIRViewCommand.self, FHIRLoadCommand.self, FHIRValidateCommand.self,
            FHIRReviewCommand.self,
            FHIRPackageCommand.self, FHIRKeygenCommand.self, FHIRTokenCommand.self,
        ])

    /// Runs blocking work on its own thread, and turns a failure into a line and an exit code.
    static func run(_ body: @escaping @Sendable () throws -> Void) async throws {
        do {
            try await withCheckedThrowingContinuation {
                (done: CheckedContinuation<Void, any Error>) in
                _ = DedicatedThread(name: "fhir") { done.resume(with: Result { try body() }) }
            }
        } catch let code as ExitCode {
            throw code
        } catch {
            complain(printable("\(error)"))
            throw ExitCode((error as? ToolError)?.isOutcomeUnknown == true ? 3 : 1)
        }
    }
}

/// How the FHIR port is reached.
struct FHIRConnectionOptions: ParsableArguments {
    private static let defaultURL = "http://localhost:8080/fhir"

    @Option(
        help:
            "Comma-separated FHIR base URLs, tried in turn. (default: $SPINE_FHIR_URL, the context's, or \(defaultURL))"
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

    /// `--context` comes before the environment.
    private var namedURL: String? {
        url ?? (context == nil ? ProcessInfo.processInfo.environment["SPINE_FHIR_URL"] : nil)
    }

    func validate() throws {
        guard (cert ?? "").isEmpty == (key ?? "").isEmpty else {
            throw ValidationError("--cert and --key must be given together")
        }
        guard timeout > 0, timeout <= 3600 else {
            throw ValidationError("--timeout must be between 0 and 3600 seconds")
        }
        guard let namedURL else { return }
        guard url != nil || ContextSelection.variable("SPINE_CONTEXT") == nil else {
            throw ValidationError(
                "both SPINE_FHIR_URL and SPINE_CONTEXT are set; give --url or --context")
        }
        do { _ = try Servers.bases(namedURL) } catch { throw ValidationError("\(error)") }
    }

    func servers() throws -> Servers {
        let selection = try ContextSelection.select(named: context, hasAddress: namedURL != nil)
        let urls = try namedURL ?? selection?.required(.fhirURL, or: "--url") ?? Self.defaultURL
        // The context's certificates may be for the client port alone.
        let tls = try Servers.bases(urls).contains(where: \.isSecure) ? selection?.context : nil
        let stored = selection?.context[.tokenFile]
        let named = tokenFile ?? (selection?.isExplicit == true ? stored : nil)
        let token =
            named.map(AccessToken.file)
            ?? ContextSelection.variable("SPINE_FHIR_TOKEN").map(AccessToken.text)
            ?? stored.map(AccessToken.file)
        return try Servers(
            urls: urls, timeout: timeout, cacert: cacert ?? tls?[.cacert] ?? "",
            cert: cert ?? tls?[.cert] ?? "", key: key ?? tls?[.key] ?? "", token: token,
            outage: Outage(firstContactSeconds: namedTimeout ?? 3) { complain(printable($0)) })
    }
}
