import Cryptography
import Foundation
import Primitives
import Testing

@Suite struct AgeTests {
    private static let hasAge = FileManager.default.isExecutableFile(atPath: "/usr/bin/age")

    private func shell(_ script: String, in directory: String) throws {
        let process = Process()
        process.executableURL = URL(fileURLWithPath: "/bin/sh")
        process.arguments = ["-ec", script]
        process.currentDirectoryURL = URL(fileURLWithPath: directory)
        try process.run()
        process.waitUntilExit()
        try #require(process.terminationStatus == 0)
    }

    private func read(_ path: String) throws -> Bytes {
        Bytes(try Data(contentsOf: URL(fileURLWithPath: path)))
    }

    @Test(.enabled(if: hasAge), arguments: [0, 1, 65_535, 65_536, 65_537, 131_072])
    func filesGoBothWaysWithAge(size: Int) async throws {
        try await withDirectory { directory in
            let text = Bytes((0..<size).map { UInt8(truncatingIfNeeded: $0 * 31) })
            try Data(text).write(to: URL(fileURLWithPath: "\(directory)/text"))
            try shell(
                "age-keygen -o a 2>log; age-keygen -o b 2>log; age -r $(age-keygen -y a) -r $(age-keygen -y b) -o theirs text",
                in: directory)
            let identities = try ["a", "b"].map {
                try AgeIdentity.parse(file: try read("\(directory)/\($0)"))[0]
            }
            #expect(try Age.decrypt(try read("\(directory)/theirs"), with: [identities[1]]) == text)
            try Data(try Age.encrypt(text, to: identities.map(\.recipient))).write(
                to: URL(fileURLWithPath: "\(directory)/ours"))
            try shell("age -d -i b ours >opened", in: directory)
            #expect(try read("\(directory)/opened") == text)
        }
    }

    @Test func signaturesAreThoseOfOpenSSL() async throws {
        try await withDirectory { directory in
            try shell(
                "openssl genpkey -algorithm ed25519 -out key; openssl pkey -in key -pubout -out public; printf text >message; "
                    + "openssl pkeyutl -sign -inkey key -rawin -in message -out signature",
                in: directory)
            let key = try SigningKey.parse(file: try read("\(directory)/key"))
            #expect(try key.signature(of: Bytes("text".utf8)) == read("\(directory)/signature"))
            #expect(try Signer.parse(file: try read("\(directory)/public")) == [key.signer])
            #expect(
                !key.signer.signed(Bytes("test".utf8), with: try read("\(directory)/signature")))
        }
    }

    /// The key pair of the specification's example.
    private static let secret =
        "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"
    private static let recipient = "age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj"

    @Test(arguments: [
        "KEY", "\u{FEFF}# made today\r\nKEY \r\n\r\n", "# a\rKEY\r", "Public key: age1\n\"KEY\"",
    ])
    func identitiesAreReadAsPeopleSaveThem(layout: String) throws {
        let text = layout.replacingOccurrences(of: "KEY", with: Self.secret)
        let identities = try AgeIdentity.parse(file: Bytes(text.utf8))
        #expect(identities.map(\.recipient.description) == [Self.recipient])
        for encoding in [String.Encoding.utf16LittleEndian, .utf16BigEndian] {
            let wide = Bytes(try #require(text.data(using: encoding)))
            let error = #expect(throws: KeyError.self) { try AgeIdentity.parse(file: wide) }
            #expect(error?.description.contains("UTF-16") == true)
        }
    }

    @Test func aMistypedKeyIsRefusedWithoutBeingQuoted() throws {
        let error = #expect(throws: KeyError.self) {
            try AgeIdentity.parse(file: Bytes((Self.secret.dropLast() + "Q").utf8))
        }
        #expect(error?.description.contains("GFPYY") == false)
        #expect(throws: KeyError.self) {
            try AgeRecipient(parsing: Self.recipient.replacingOccurrences(of: "zvk", with: "vzk"))
        }
    }

    @Test func everyFlippedBitAndTruncationIsRejected() throws {
        let identity = try AgeIdentity(secret: Bytes(repeating: 1, count: 32))
        let file = try Age.encrypt(Bytes("an allergy".utf8), to: [identity.recipient])
        for index in file.indices {
            var changed = file
            changed[index] ^= 1 << (index % 8)
            #expect(throws: AgeError.self) { try Age.decrypt(changed, with: [identity]) }
            #expect(throws: AgeError.self) {
                try Age.decrypt(Bytes(file[..<index]), with: [identity])
            }
        }
        let long = try Age.encrypt(Bytes(repeating: 0, count: 70_000), to: [identity.recipient])
        #expect(throws: AgeError.self) {
            try Age.decrypt(Bytes(long.dropLast(70_000 - 65_536 + 16)), with: [identity])
        }
        #expect(throws: AgeError.wrongIdentity) {
            try Age.decrypt(file, with: [try AgeIdentity(secret: Bytes(repeating: 8, count: 32))])
        }
    }
}
