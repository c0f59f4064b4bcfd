import Foundation
import Testing

@testable import OperatorTools
@testable import TransportSecurity

struct CertificateDirectoryTests {
    private let directory = ScratchDirectory()

    private func fields(_ file: String) throws -> CertificateFields {
        try #require(try TrustedAuthorities(file: directory[file]).certificates.first)
    }

    @Test func aMemberGetsItsNamesFromTwoAuthorities() throws {
        try directory.create(
            members: ["n1=https://DB1.test:2380,n1=https://[fd00::1]:2381"], hosts: ["lb.test"])
        let (server, peer) = (try fields("n1.pem"), try fields("peer-n1.pem"))
        #expect(server.names.dnsNames == ["db1.test", "lb.test", "localhost"])
        #expect(peer.names.uris == ["spine-peer://db1.test:2380", "spine-peer://[fd00::1]:2381"])
        #expect(peer.names.commonName == "n1")
        #expect(peer.names.includes(host: "fd00:0::1") && !peer.names.includes(host: "localhost"))
        #expect(try server.issuer == fields("ca.pem").subject)
        #expect(try peer.issuer == fields("peer-ca.pem").subject)
        #expect(server.issuer != peer.issuer)
        #expect(try fields("ca.pem").isCA && !server.isCA)
    }

    @Test func keysArePrivate() throws {
        try directory.create(members: ["n1=https://h:1"], clients: ["alice"])
        let keys = try directory.contents().keys.filter { $0.hasSuffix("-key.pem") }
        #expect(keys.count == 5)
        for key in keys {
            let attributes = try FileManager.default.attributesOfItem(atPath: directory[key])
            let mode = try #require(attributes[.posixPermissions])
            #expect("\(mode)" == "\(0o600)")
        }
    }

    @Test func aClientIsAddedLaterFromCAFilesWithBOMAndCRLF() throws {
        try directory.create(clients: ["alice"])
        for file in ["ca.pem", "ca-key.pem"] {
            let text = try String(contentsOfFile: directory[file], encoding: .utf8)
            let saved = "\u{FEFF}" + text.replacing("\n", with: "\r\n")
            try Data(saved.utf8).write(to: URL(filePath: directory[file]))
        }
        #expect(try directory.create(clients: ["Zoë Smith"]) == ["Zoë Smith"])
        #expect(try fields("Zoë Smith.pem").names.commonName == "Zoë Smith")
        #expect(try fields("Zoë Smith.pem").issuer == fields("ca.pem").subject)
    }

    @Test func aFailureChangesNothing() throws {
        try directory.create(clients: ["alice"])
        let before = try directory.contents()
        #expect(failure { try directory.create(clients: ["bob", "alice"]) }.contains("exists"))
        let later = Date() + 4000 * 86_400
        #expect(failure { try directory.create(clients: ["bob"], now: later) }.contains("expired"))
        let files = ["new.pem", "missing/new.pem"].map {
            NewFiles.File(path: directory[$0], text: "text", mode: 0o600)
        }
        #expect(failure { try NewFiles.create(files, in: directory.path) }.contains("No such file"))
        #expect(try directory.contents() == before)
    }

    @Test func anIncompleteAuthorityIsNotReplaced() throws {
        try directory.create(clients: ["alice"])
        try FileManager.default.removeItem(atPath: directory["ca-key.pem"])
        #expect(failure { try directory.create(clients: ["bob"]) }.contains("ca-key.pem: No such"))
        try FileManager.default.copyItem(
            atPath: directory["alice-key.pem"], toPath: directory["ca-key.pem"])
        #expect(failure { try directory.create(clients: ["bob"]) }.contains("is not the key of"))
    }

    @Test(arguments: [
        ("n1", "NAME=https"), ("n1=http://h:1", "NAME=https"), ("n1=https://h", "NAME=https"),
        ("n1=https://h:0", "NAME=https"), ("n1=https://10.0.0.256:1", "NAME=https"),
        ("n1=https://*.h:1", "NAME=https"), ("=https://h:1", "1 to 64"),
        ("../n1=https://h:1", "1 to 64"), ("a=https://h:1,b=https://H:1", "twice"),
        ("ca=https://h:1", "would use ca.pem"), ("a=https://h:1,a-key=https://h:2", "a-key.pem"),
    ])
    func aBadMemberIsRefused(member: String, reason: String) {
        #expect(failure { try directory.create(members: [member]) }.contains(reason))
        #expect(!NewFiles.exists(directory.path))
    }

    @Test func everyAcceptedMemberHasASafeNameAndHost() {
        var generator = SeededGenerator(seed: 22)
        let pieces = ["a", "a", "b", "1", ".", "/", ":", "[", "]", "::1", "é", "\0", "*", "-", ""]
        func text() -> String {
            (0..<2).map { _ in pieces[Int.random(in: pieces.indices, using: &generator)] }.joined()
        }
        var accepted = 0
        for _ in 0..<5000 {
            let entry = "\(text())=https://\(text()):1"
            guard let plan = try? CertificatePlan(members: [entry], hosts: [], clients: [], days: 1)
            else { continue }
            accepted += 1
            let member = plan.members[0]
            #expect(!member.name.contains("/") && !member.name.contains("\0"), "\(entry)")
            #expect(member.peerURLs[0].host.text.allSatisfy { "ab1.:-".contains($0) }, "\(entry)")
        }
        #expect(accepted > 100)
    }
}
