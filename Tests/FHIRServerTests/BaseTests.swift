import HTTPTypes
import NIOCore
import Testing
import WireProtocol

@testable import FHIRDatabase
@testable import FHIRServer

/// Tests/Keyspaces/fhir_bases_test.py covers the bases and their forwarding on real members.
@Suite struct BaseTests {
    private struct Client: FHIRConnection {
        var peer: SocketAddress?
        var isSecure = true

        func requestBody(bytesMax: Int, isAwaited: Bool) {}
        func discardBody() {}
        func whileConnected<Value: Sendable>(_ body: @escaping @Sendable () async -> Value) async
            -> Value
        {
            await body()
        }
        func abort() {}
    }

    @Test(arguments: [
        ("/fhir-eps", "fhir-eps"), ("/fhir-eps?_type=Patient/x", "fhir-eps"),
        ("/fhir-eps/Patient/fhir-ers", "fhir-eps"), ("/fhir%2Deps/Patient", "fhir-eps"),
        ("/fhir/fhir-eps", "fhir"), ("//fhir-eps", "fhir"), ("/?/fhir-eps", "fhir"), ("*", "fhir"),
        ("/fhir-%zz", "fhir"), ("/personal-demographics/FHIR/R4", "fhir"),
    ])
    func theFirstSegmentNamesTheBase(path: String, base: String) {
        let request = HTTPRequest(method: .get, scheme: nil, authority: nil, path: path)
        #expect(RequestHead(request).baseName == base)
    }

    @Test(arguments: ["127.0.0.1", "::1", nil])
    func aForwardedHeadKeepsItsBytesAndItsClient(address: String?) throws {
        var request = HTTPRequest(
            method: .patch, scheme: nil, authority: "spine.example:8443",
            path: "/fhir-eps/Patient?name=%C3%A9")
        request.headerFields.append(HTTPField(name: .prefer, value: "return=minimal"))
        request.headerFields.append(HTTPField(name: .prefer, value: [0x61, 0xE9] as [UInt8]))
        let peer =
            try address.map { try SocketAddress(ipAddress: $0, port: 50_000) }
            ?? SocketAddress(unixDomainSocketPath: "unix")
        var part = RequestPart()
        part.head = RequestPart.Head(request, from: Client(peer: peer))
        let head = try #require(RequestPart(part: part.encodedPart)).head
        #expect(head.request == request && head.peer == peer && head.isSecure)
    }
}
