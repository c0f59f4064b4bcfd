import ArgumentParser
import BearerTokens
import Foundation

/// Writes `signing-key.pem` and `jwks.json`, and prints the flags that make `spined` trust them.
struct FHIRKeygenCommand: ParsableCommand {
    static let issuer = "urn:spine:local"
    static let audience = "urn:spine:fhir"

    static let configuration = CommandConfiguration(
        commandName: "keygen", abstract: "Create a key to sign FHIR tokens for a local cluster.",
        examples: ["spinectl fhir keygen keys"]
    )

    @Argument(help: "Created if missing. Existing keys are never replaced.")
    var directory: String

    func validate() throws {
        if directory.isEmpty { throw ValidationError("the directory must not be empty") }
    }

    func run() throws {
        let (key, keySet) = ("\(directory)/signing-key.pem", "\(directory)/jwks.json")
        do {
            try FileManager.default.createDirectory(
                atPath: directory, withIntermediateDirectories: true)
        } catch {
            throw failure("cannot use \(directory) as a directory: \(error.localizedDescription)")
        }
        if let existing = [key, keySet].first(where: { FileManager.default.fileExists(atPath: $0) })
        {
            throw failure("\(existing) exists; remove it or choose another directory")
        }
        let issuer = try LocalIssuer()
        try create(key, Array(issuer.privateKeyPEM().utf8), mode: 0o600)
        try create(keySet, issuer.keySet, mode: 0o644)
        print("--fhir-jwks \(keySet) --fhir-issuer \(Self.issuer) --fhir-audience \(Self.audience)")
    }

    private func create(_ path: String, _ bytes: [UInt8], mode: mode_t) throws {
        let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        defer { if descriptor >= 0 { close(descriptor) } }
        guard descriptor >= 0, write(descriptor, bytes, bytes.count) == bytes.count else {
            throw failure("cannot write \(path): \(String(cString: strerror(errno)))")
        }
    }

    private func failure(_ message: String) -> ExitCode { refusal(printable(message)) }
}
