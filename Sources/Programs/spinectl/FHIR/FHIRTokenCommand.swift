import AccessModel
import ArgumentParser
import BearerTokens
import FHIRCore
import Threading

/// Prints one access token.
struct FHIRTokenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Issue a FHIR access token for a local cluster.",
        examples: [
            #"""
            spinectl fhir token --signing-key keys/signing-key.pem \
            --scope 'patient/*.rs' --patient ada
            """#
        ])

    @Option(help: "The signing-key.pem that `spinectl fhir keygen` created.")
    var signingKey: String
    @Option(help: "SMART scopes, such as 'system/*.rs'; separated by spaces, or repeated.")
    var scope: [String]
    @Option(help: "The id of the Patient that patient/ scopes are confined to.")
    var patient: String?
    @Option(help: "A code for the claim organisation, which an issuers file can name.")
    var organisation: String?
    @Option(help: "The name of the caller.")
    var subject = "local"
    @Option(help: "Seconds until the token expires.")
    var lifetime = 3_600
    @Option(help: "The cluster's --fhir-issuer.")
    var issuer = FHIRKeygenCommand.issuer
    @Option(help: "The cluster's --fhir-audience.")
    var audience = FHIRKeygenCommand.audience
    @OptionGroup var target: FHIRBaseOptions

    private var scopes: [String] {
        scope.flatMap { $0.split(whereSeparator: \.isWhitespace) }.map(String.init)
    }

    func validate() throws {
        guard 1...31_536_000 ~= lifetime else {
            throw ValidationError("--lifetime is 1 to 31536000 seconds")
        }
        guard !scopes.isEmpty, !subject.isEmpty else {
            throw ValidationError("--scope and --subject must not be empty")
        }
        if let patient, !ResourceID.isValid(patient) {
            throw ValidationError("--patient takes the id of a Patient, without 'Patient/'")
        }
        for text in scopes where !SMARTGrant.unconfinedScopes.contains(text) {
            let services = ServiceGrant(names: [text])
            if services.demographics.contains(.patient), patient == nil {
                throw ValidationError("the scope \(text) needs --patient")
            }
            guard services.isEmpty else { continue }
            guard let parsed = SMARTScope(text),
                parsed.type.map({ ResourceType.exists($0) }) ?? true
            else {
                throw ValidationError(
                    "'\(printable(text))' is not a scope such as system/*.rs, patient/Observation.cruds, "
                        + "spine/pds.worker, spine/nrl.producer:Y05868, spine/eps.dispenser:FA565 or "
                        + SMARTGrant.expungeScope)
            }
            if parsed.context == .patient, patient == nil {
                throw ValidationError("the scope \(text) needs --patient")
            }
        }
    }

    func run() async throws {
        var claims = LocalIssuer.Claims(
            issuer: issuer,
            audience: Audience.of(base: target.base ?? "fhir", configured: audience),
            subject: subject,
            scope: scopes.joined(separator: " "), patient: patient,
            expiry: Int(wallClockMicroseconds() / 1_000_000) + lifetime)
        claims.organisation = organisation
        do {
            print(try LocalIssuer(keyFile: signingKey).token(claims))
        } catch {
            throw refusal(printable("\(error)"))
        }
    }
}
