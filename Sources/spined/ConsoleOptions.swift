import ArgumentParser
import BearerTokens
import FHIRServer
import NodeRuntime
import WebConsole

/// The flags of the web console (docs/operations/console.md).
struct ConsoleOptions: ParsableArguments {
    @Flag(help: "Do not serve the read-only web console at /console/ on the client port.")
    var disableConsole = false
    @Option(
        help:
            "Comma-separated host names under which the console shows data while authentication is off, beside localhost, IP addresses and the hosts of --advertise-client-urls.",
        transform: { text in
            try text.split(separator: ",", omittingEmptySubsequences: false).map { name in
                guard ConsoleSettings.isHostName(name) else {
                    throw ValidationError(
                        "'\(name)' is not a host name without a scheme or port, such as spine.example"
                    )
                }
                return String(name)
            }
        })
    var consoleHosts: [String]?

    /// nil if the console is off.
    func settings(_ node: Node, fhir: FHIRServerSettings, verifier: BearerVerifier?)
        -> ConsoleSettings?
    {
        guard !disableConsole else { return nil }
        let advertised = node.configuration.advertiseClientURLs.map(\.host)
        return ConsoleSettings(
            hosts: advertised + (consoleHosts ?? []), fhir: fhir, verifier: verifier)
    }
}
