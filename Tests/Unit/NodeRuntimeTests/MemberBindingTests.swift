import Testing
import TransportSecurity

@testable import NodeRuntime

struct MemberBindingTests {
    private func verdict(_ names: CertificateNames, _ urls: String) throws -> MemberBinding.Verdict
    {
        MemberBinding.verdict(on: names, for: try HostPort.list(urls, flag: "test"))
    }

    @Test func aHostCertificateIsValidForEveryMemberOnThatHost() throws {
        let names = CertificateNames(dnsNames: ["a.test"], uris: ["spiffe://test/a"])
        #expect(try verdict(names, "https://a.test:1") == .valid)
        #expect(try verdict(names, "https://10.0.0.1:1,https://a.test:2") == .valid)
        #expect(try verdict(names, "https://b.test:1") == .invalid)
        #expect(MemberBinding.verdict(on: names, for: []) == .invalid)
    }

    @Test func anAddressCertificateNeedsALookupForAHostName() throws {
        let names = CertificateNames(ipAddresses: [[10, 0, 0, 1]])
        let url = HostPort(host: "a.test", port: 1, isSecure: true)
        #expect(try verdict(names, "https://10.0.0.1:1") == .valid)
        #expect(try verdict(names, "https://10.0.0.2:1") == .invalid)
        #expect(try verdict(names, "https://a.test:1") == .dependsOnAddresses(of: [url]))
    }

    @Test(arguments: [
        ("spine-peer://a.test:1", "https://A.test:1", true),
        ("spine-peer://a.test:1", "https://a.test:2", false),
        ("spine-peer://b.test:1", "https://a.test:1", false),
        ("spine-peer://[::1]:1", "https://[0:0::1]:1", true),
        ("spine-peer://a.test", "https://a.test:1", false),
    ])
    func aPeerURIOverridesTheHostsInBothDirections(uri: String, url: String, isValid: Bool) throws {
        let names = CertificateNames(dnsNames: ["a.test"], uris: [uri])
        #expect(try verdict(names, url) == (isValid ? .valid : .invalid))
        let refusal = MemberBinding.expectation(for: try HostPort.list(url, flag: "test"))(names)
        #expect((refusal == nil) == isValid)
    }
}
