import NIOCore
import RPC
import Testing
import WireProtocol

@testable import FHIRDatabase
@testable import FHIRServer

/// Tests/Process/Keyspaces/fhir_bases_test.py covers the bases and their forwarding on real members.
@Suite struct BaseTests {
    @Test(arguments: [
        ("/fhir-eps", "fhir-eps"), ("/fhir-eps?_type=Patient/x", "fhir-eps"),
        ("/fhir-eps/Patient/fhir-ers", "fhir-eps"), ("/fhir%2Deps/Patient", "fhir-eps"),
        ("/fhir/fhir-eps", "fhir"), ("//fhir-eps", "fhir"), ("/?/fhir-eps", "fhir"), ("*", "fhir"),
        ("/fhir-%zz", "fhir"), ("/personal-demographics/FHIR/R4", "fhir"),
    ])
    func theFirstSegmentNamesTheBase(path: String, base: String) {
        let request = ServerRequest(method: "GET", target: path, authority: nil)
        #expect(RequestHead(request).baseName == base)
    }

    @Test(arguments: ["127.0.0.1", "::1", nil])
    func aForwardedHeadKeepsItsBytesAndItsClient(address: String?) throws {
        var request = ServerRequest(
            method: "PATCH", target: "/fhir-eps/Patient?name=%C3%A9",
            authority: "spine.example:8443")
        request.headers.append(.prefer, "return=minimal")
        request.headers.append(.prefer, "aé\u{FFFD}")
        let peer =
            try address.map { try SocketAddress(ipAddress: $0, port: 50_000) }
            ?? SocketAddress(unixDomainSocketPath: "unix")
        var part = RequestPart()
        part.head = RequestPart.Head(request, from: TestConnection(peer: peer, isSecure: true))
        let head = try #require(RequestPart(part: part.encodedPart)).head
        #expect(head.request == request && head.peer == peer && head.isSecure)
    }
}
