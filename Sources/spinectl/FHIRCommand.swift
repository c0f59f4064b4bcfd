import ArgumentParser
import FHIRTools
import Foundation
import Threading

struct FHIRCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "fhir",
        abstract: "Imports, exports and validates FHIR resources, and issues local tokens.",
        subcommands: [
            FHIRImportCommand.self, FHIRExportCommand.self, FHIRValidateCommand.self,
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
    @Option(help: "Comma-separated FHIR base URLs, tried in turn. SPINE_FHIR_URL sets the default.")
    var url = ProcessInfo.processInfo.environment["SPINE_FHIR_URL"] ?? "http://localhost:8080/fhir"
    @Option(help: "Seconds to wait for a response, and to keep retrying a request.")
    var timeout = 60.0
    @Option(help: "PEM file of the authorities that may have signed the server's certificate.")
    var cacert = ""
    @Option(help: "PEM file of the client certificate.")
    var cert = ""
    @Option(help: "PEM file of that certificate's key.")
    var key = ""
    @Option(help: "File that holds a bearer token. SPINE_FHIR_TOKEN may hold the token instead.")
    var tokenFile: String?

    func validate() throws {
        guard cert.isEmpty == key.isEmpty else {
            throw ValidationError("--cert and --key must be given together")
        }
        guard timeout > 0, timeout <= 3600 else {
            throw ValidationError("--timeout is between 0 and 3600 seconds")
        }
        do { _ = try Servers.bases(url) } catch { throw ValidationError("\(error)") }
    }

    func servers() throws -> Servers {
        let variable = ProcessInfo.processInfo.environment["SPINE_FHIR_TOKEN"] ?? ""
        let token = tokenFile.map(AccessToken.file) ?? (variable.isEmpty ? nil : .text(variable))
        return try Servers(
            urls: url, timeout: timeout, cacert: cacert, cert: cert, key: key, token: token)
    }
}
