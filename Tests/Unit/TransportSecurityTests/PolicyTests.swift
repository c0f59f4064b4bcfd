import Logging
import Testing

@testable import TransportSecurity

struct PolicyTests {
    @Test(arguments: [
        ("db.test", "DB.test.", true, true), ("db.test", "xdb.test", false, false),
        ("*.a.test", "db.a.test", true, true), ("*.a.test", "a.test", false, false),
        ("*.a.test", "x.db.a.test", false, false), ("db*.test", "db1.test", false, true),
        ("db*.test", "lb1.test", false, false), ("a.*.test", "a.b.test", false, false),
        ("127.0.0.1", "127.0.0.1", false, false), ("", "", false, false),
    ])
    func hostNames(pattern: String, host: String, asInGo: Bool, whenDialling: Bool) {
        let names = CertificateNames(dnsNames: [pattern])
        #expect(names.includes(host: host) == asInGo)
        #expect(names.isAccepted(whenDialling: host) == whenDialling)
    }

    @Test func theCommonNameIsAHostOnlyWithoutAlternativeNames() {
        var names = CertificateNames(commonName: "db.test")
        #expect(names.isAccepted(whenDialling: "db.test") && !names.includes(host: "db.test"))
        names.dnsNames = ["other.test"]
        #expect(!names.isAccepted(whenDialling: "db.test"))
    }

    @Test func allowedCommonNamesAreExact() {
        let allowed = TLSPolicy.AllowedNames.commonNames(["a", "b"])
        #expect(allowed.allows(CertificateNames(commonName: "b")))
        #expect(!allowed.allows(CertificateNames(commonName: "B")))
        #expect(!allowed.allows(CertificateNames(dnsNames: ["a"])))
    }

    /// NIOSSL stops the process if BoringSSL knows none of the suites.
    @Test func everyAcceptedSuiteMakesAContext() throws {
        let directory = ScratchDirectory()
        try directory.create(clients: ["a"])
        for suite in TLSProtocols.tls12Suites + ["TLS_AES_128_GCM_SHA256"] {
            let protocols = try TLSProtocols(
                minimumVersion: "", maximumVersion: "", cipherSuites: [suite])
            #expect(throws: Never.self) {
                try ClientSecurity(
                    authorities: directory["ca.pem"], certificate: nil, protocols: [],
                    policy: TLSPolicy(protocols: protocols), logger: Logger(label: "test"))
            }
        }
    }

    @Test(arguments: [
        ("TLS1.3", "TLS1.2", "", "higher than"), ("", "1.3", "", "--tls-max-version"),
        ("TLS1.3", "", "TLS_RSA_WITH_AES_128_CBC_SHA", "no effect on TLS 1.3"),
        ("", "TLS1.2", "TLS_AES_128_GCM_SHA256", "no suite of TLS 1.2"),
        ("", "", "ALL", "ALL is not supported"),
    ])
    func contradictionsAreRefused(minimum: String, maximum: String, suite: String, reason: String) {
        let message = failure {
            _ = try TLSProtocols(
                minimumVersion: minimum, maximumVersion: maximum,
                cipherSuites: suite.isEmpty ? [] : [suite])
        }
        #expect(message.contains(reason))
    }
}
