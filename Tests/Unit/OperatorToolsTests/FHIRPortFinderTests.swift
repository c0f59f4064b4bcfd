import Testing
import WireProtocol

@testable import OperatorTools

@Suite struct FHIRPortFinderTests {
    /// The URL for a client that has reached, at `host`, a member with these listeners.
    private func url(
        at host: String, isSecure: Bool = false, clientHost: String = "0.0.0.0",
        _ listeners: (host: String, port: Int, isSecure: Bool)...
    ) -> String? {
        let ports = Spine_V1_FHIRPortsResponse(listeners: listeners, clientHosts: [clientHost])
            .ports
        let outcome = FHIRPortFinder.choose(from: ports, of: "n1", host: host, isSecure: isSecure)
        return if case .found(let url) = outcome { url } else { nil }
    }

    @Test func theURLHasTheHostOfTheEndpoint() {
        #expect(url(at: "spine.example", ("0.0.0.0", 81, false)) == "http://spine.example:81/fhir")
        #expect(url(at: "n1", ("10.0.0.1", 81, false)) == "http://n1:81/fhir")
        #expect(url(at: "fd00::1", ("::", 81, true)) == "https://[fd00::1]:81/fhir")
    }

    @Test func aLoopbackPortIsOnlyForLocalClients() {
        let local = (host: "127.0.0.1", port: 81, isSecure: false)
        #expect(url(at: "localhost", local) == "http://localhost:81/fhir")
        #expect(url(at: "127.example", local) == nil)
        #expect(url(at: "n1", local, ("0.0.0.0", 82, false)) == "http://n1:82/fhir")
        #expect(url(at: "n1", clientHost: "127.0.0.1", local) == "http://n1:81/fhir")
    }

    @Test func anEndpointWithTLSNeverLeadsToClearText() {
        #expect(url(at: "n1", isSecure: true, ("::", 81, false)) == nil)
        let both = url(at: "n1", isSecure: true, ("::", 81, false), ("::", 82, true))
        #expect(both == "https://n1:82/fhir")
    }
}
