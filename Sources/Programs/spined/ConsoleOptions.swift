import ArgumentParser
import BearerTokens
import FHIRServer
import WebConsole

/// The flags of the web console (docs/operations/console.md).
struct ConsoleOptions: ParsableArguments {
    @Flag(help: "Do not serve the read-only web console at /console/ on the client port.")
    var disableConsole = false

    /// nil if the console is off.
    func settings(fhir: FHIRServerSettings, verifier: BearerVerifier?) -> ConsoleSettings? {
        disableConsole ? nil : ConsoleSettings(fhir: fhir, verifier: verifier)
    }
}
