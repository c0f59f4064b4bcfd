import Cryptography
import Foundation
import Primitives
import RecordModel
import Testing

@testable import NodeRuntime

/// Settings for a master key of 32 equal bytes.
func encryption(key byte: UInt8, previous: UInt8? = nil) throws -> EncryptionSettings {
    func source(_ byte: UInt8) throws -> KeySource {
        let command = "echo \(Hex.encode(Bytes(repeating: byte, count: 32)))"
        return try #require(try KeySource(file: nil, command: command))
    }
    return try EncryptionSettings(source: try source(byte), previous: try previous.map(source))
}

func makeDataKeys(in path: String, key: UInt8 = 1) throws -> DataKeys {
    let settings = try encryption(key: key)
    return try #require(
        try DataKeys.prepare(in: path, settings, isEncrypted: false, hasData: false))
}

func fileContents(_ path: String) throws -> Bytes {
    Bytes(try Data(contentsOf: URL(fileURLWithPath: path)))
}

@Suite struct EncryptionKeyTests {
    private let raw = Bytes((0..<32).map { UInt8(255 - $0 * 2) })

    /// Test case 14 of McGrew and Viega, "The Galois/Counter Mode of Operation".
    @Test func gcmMatchesItsTestVector() throws {
        let cipher = try AESGCM(key: Bytes(repeating: 0, count: 32))
        let text = Bytes(repeating: 0, count: 16)
        let sealed = try cipher.seal(text, counter: 0)
        #expect(
            Hex.encode(sealed) == "cea7403d4d606b6e074ec5d3baf39d18d0d1c8a799996bf0265b98b5d48ab919"
        )
        #expect(cipher.open(sealed[...], counter: 0) == text)
        #expect(cipher.open(sealed[...], counter: 1) == nil)
        #expect(cipher.open(sealed[...], counter: 0, associated: [1]) == nil)
        #expect(cipher.open(try cipher.seal([], counter: 2)[...], counter: 2) == [])
    }

    @Test func everySpellingGivesTheSameKey() throws {
        let (hex, base64) = (Hex.encode(raw), Data(raw).base64EncodedString())
        let url = base64.replacing("+", with: "-").replacing("/", with: "_").replacing(
            "=", with: "")
        let texts: [String] = [
            hex, hex + "\n", hex.uppercased() + "\r\n", "\u{FEFF}\(hex)\r\n", "  0x\(hex) \n\n",
            "\(hex.prefix(60))\n\(hex.suffix(4))\n", "# key\n\"\(base64)\"\n", base64, url,
        ]
        var files = texts.map { Bytes($0.utf8) }
        files += [raw + [0x0A], raw + [0x0D, 0x0A]]

        let expected = try MasterKey(file: raw).fingerprint
        for file in files { #expect(try MasterKey(file: file).fingerprint == expected) }
    }

    @Test func aBadKeyIsExplainedAndNotQuoted() {
        let short = Hex.encode(raw.prefix(16))
        let cases = [
            ("", "is empty"), ("\n", "is empty"), (short + "\n", "encodes 16 bytes"),
            (short + short + short, "encodes 48 bytes"), ("{\"key\": 1}", "neither"),
            (Hex.encode(raw).map { "\($0)\0" }.joined(), "UTF-16"),
        ]
        for (text, reason) in cases {
            let error = #expect(throws: KeyError.self) { try MasterKey(file: Bytes(text.utf8)) }
            #expect(error?.description.contains(reason) == true)
            #expect(error?.description.contains(short) == false)
        }
    }

    @Test func printingAKeyShowsItsFingerprint() throws {
        let key = try MasterKey(file: raw)
        var dumped = ""
        dump(key, to: &dumped)
        #expect("\(key)" == key.fingerprint && !dumped.contains("secret"))
    }

    @Test func aRotationKeepsOldDataKeysUntilTheyAreRetired() throws {
        try withTemporaryDirectory { path in
            let first = try makeDataKeys(in: path).keyring.keys
            let both = try encryption(key: 2, previous: 1)
            let rotated = try #require(
                try DataKeys.prepare(in: path, both, isEncrypted: true, hasData: true))
            #expect(rotated.keyring.isRewriting && rotated.keyring.keys[1] == first[1])
            #expect(try !rotated.retireKeys(before: 1))
            #expect(rotated.keyring.keys.count == 2)
            #expect(try rotated.retireKeys(before: 2))

            let (old, new) = (try encryption(key: 1), try encryption(key: 2))
            #expect(throws: ConfigurationError.self) {
                try DataKeys.unlock(in: path, old, isEncrypted: true)
            }
            let keyring = try #require(try DataKeys.unlock(in: path, new, isEncrypted: true))
                .keyring
            #expect(Array(keyring.keys.keys) == [2] && !keyring.isRewriting)
        }
    }

    @Test func filesThatQuoteRecordKeysAreEncrypted() throws {
        try withTemporaryDirectory { path in
            let place = ScrubPlace.records(GroupID(1), after: Bytes("patient/9434765919".utf8))
            try ScrubPlace.write(place, in: path)
            let clear = try fileContents("\(path)/scrub")
            let keys = try makeDataKeys(in: path)
            try SensitiveFile("scrub", in: path, keys: keys).reencrypt()
            #expect(ScrubPlace.read(in: path, keys: keys) == place)
            #expect(ScrubPlace.read(in: path) == nil)
            #expect(try fileContents("\(path)/scrub").firstRange(of: clear[20..<40]) == nil)

            let disputes = [GroupID(1): Dispute(opponents: [NodeID(7)])]
            try Dispute.write(disputes, in: path, keys: keys)
            #expect(try Dispute.read(in: path, keys: keys) == disputes)
            #expect(throws: ConfigurationError.self) { try Dispute.read(in: path) }
        }
    }

    @Test func aRestoreCheckpointIsEncrypted() throws {
        try withTemporaryDirectory { path in
            let key = Bytes("patient/9434765919".utf8)
            let directory = try RestoredDirectory(
                path: path, restoreID: "offline:1", encryption: try encryption(key: 1))
            try directory.setCheckpoint(key, of: .default)
            #expect(directory.checkpoint(of: .default) == key)
            let stored = try fileContents("\(path)/restoring-default")
            #expect(stored.firstRange(of: Hex.encode(key).utf8) == nil)
        }
    }
}
