import BearerTokens
import FHIRServer

package struct ConsoleSettings: Sendable {
    /// With the member's origin policy and memory budget.
    var fhir: FHIRServerSettings
    var verifier: BearerVerifier?

    package init(fhir: FHIRServerSettings, verifier: BearerVerifier?) {
        self.fhir = fhir
        self.verifier = verifier
    }
}
