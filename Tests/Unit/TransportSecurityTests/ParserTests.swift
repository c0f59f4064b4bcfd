import Foundation
import Testing

@testable import TransportSecurity

/// Seeded property tests of the PEM, certificate and CRL parsers.
struct ParserTests {
    private func der(_ tag: UInt8, _ parts: [UInt8]...) -> [UInt8] {
        let content = parts.flatMap { $0 }
        let count = content.count
        let length: [Int] = count < 0x80 ? [count] : [0x82, count >> 8, count & 0xFF]
        return [tag] + length.map { UInt8($0) } + content
    }

    private func bytes(_ count: Int, _ generator: inout SeededGenerator) -> [UInt8] {
        (0..<count).map { _ in UInt8.random(in: 0...255, using: &generator) }
    }

    /// With an empty issuer and signature, which the parser does not read.
    private func list(_ serials: [[UInt8]], entryExtensions: [UInt8] = []) -> [UInt8] {
        let time = der(0x17, Array("300102030405Z".utf8))
        let entries = serials.flatMap { der(0x30, der(0x02, $0), time, entryExtensions) }
        let body = der(
            0x30, der(0x02, [1]), der(0x30), der(0x30), time, time,
            serials.isEmpty ? [] : der(0x30, entries))
        return der(0x30, body, der(0x30), der(0x03, [0]))
    }

    private func pem(_ list: [UInt8], newline: String) -> [UInt8] {
        let body = Data(list).base64EncodedString(
            options: [.lineLength64Characters, .endLineWithLineFeed])
        let text = "\u{FEFF}-----BEGIN X509 CRL-----\n\(body)\n-----END X509 CRL----- \ncomment\n"
        return Array(text.replacing("\n", with: newline).utf8)
    }

    @Test(arguments: [("491231235959Z", 2_524_607_999), ("20500101000000Z", 2_524_608_000)])
    func bothTimeFormatsAreRead(text: String, seconds: Int) throws {
        let time = der(text.count == 13 ? 0x17 : 0x18, Array(text.utf8))
        let file = der(0x30, der(0x30, der(0x30), der(0x30), time, time), der(0x30), der(3, [0]))
        #expect(try RevocationList.parse(file: file).map(\.nextUpdate) == [seconds])
    }

    @Test(arguments: ["301302030405Z", "300230030405Z", "300102250405Z", "20501301000000Z", "soon"])
    func anImpossibleNextUpdateIsRefused(text: String) {
        let thisUpdate = der(0x17, Array("300102030405Z".utf8))
        let nextUpdate = der(text.count == 13 ? 0x17 : 0x18, Array(text.utf8))
        let body = der(0x30, der(0x30), der(0x30), thisUpdate, nextUpdate)
        let file = der(0x30, body, der(0x30), der(3, [0]))
        #expect(failure { _ = try RevocationList.parse(file: file) }.contains("nextUpdate"))
    }

    @Test func entriesInAPrimitiveSequenceAreRefused() {
        let time = der(0x17, Array("300102030405Z".utf8))
        let entries = der(0x10, der(0x30, der(2, [1]), time))
        let body = der(0x30, der(0x30), der(0x30), time, entries)
        let file = der(0x30, body, der(0x30), der(3, [0]))
        #expect((try? RevocationList.parse(file: file)) == nil)
    }

    @Test(arguments: 0..<20 as Range<UInt64>)
    func everySerialIsFoundInEveryFormat(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let serials = (0..<Int(seed) * 3).map { bytes(1 + $0 % 20, &generator) }
        let (first, second) = (list(serials), list([[0, 0x80]]))
        let expected: [Set<SerialNumber>] = [
            Set(serials.map { SerialNumber($0[...]) }), [SerialNumber([0x80])],
        ]
        for file in [first + second, pem(first, newline: "\r\n") + pem(second, newline: "\n")] {
            let lists = try RevocationList.parse(file: file)
            #expect(lists.map(\.revoked) == expected)
            #expect(lists.map(\.der) == [first, second])
            #expect(lists[0].nextUpdate == 1_893_553_445)
        }
    }

    @Test func aTruncatedListIsRefused() {
        let whole = list([[1], [2], [3]])
        let text = pem(whole, newline: "\n")
        for count in 0..<whole.count {
            #expect((try? RevocationList.parse(file: Array(whole.prefix(count)))) == nil)
        }
        // From the fifth dash of a second block to its last.
        for count in 8..<text.count - "\ncomment\n ".utf8.count {
            #expect((try? RevocationList.parse(file: text + text.prefix(count))) == nil)
        }
    }

    @Test func anIndirectListIsRefused() {
        let certificateIssuer = der(0x30, der(6, [0x55, 0x1D, 0x1D]), der(1, [0xFF]), der(4))
        let file = list([[1]], entryExtensions: der(0x30, certificateIssuer))
        #expect(failure { _ = try RevocationList.parse(file: file) }.contains("critical"))
    }

    @Test func aDamagedByteNeverCrashesOrHidesOtherEntries() throws {
        let directory = ScratchDirectory()
        try directory.create(members: ["n1=https://db.test:1"])
        let certificate = try TrustedAuthorities(file: directory["peer-n1.pem"]).certificates[0].der
        let whole = list((1...9).map { [$0, $0] })
        var generator = SeededGenerator(seed: 1)
        func damaged(_ original: [UInt8]) -> [UInt8] {
            var copy = original
            copy[Int.random(in: copy.indices, using: &generator)] = bytes(1, &generator)[0]
            return copy
        }
        var refused = 0
        for _ in 0..<2000 {
            if CertificateFields(der: damaged(certificate))?.names.description == nil {
                refused += 1
            }
            guard let lists = try? RevocationList.parse(file: damaged(whole)) else { continue }
            #expect(lists[0].revoked.count >= 8)
        }
        #expect((1..<2000).contains(refused))
    }

    @Test func theLastCommonNameCountsInAnyEncoding() {
        func name(_ values: [UInt8]...) -> String? {
            let subject = values.flatMap { der(0x31, der(0x30, der(6, [0x55, 4, 3]), $0)) }
            let empty = der(0x30)
            let body = der(0x30, der(2, [1]), empty, empty, empty, der(0x30, subject), empty)
            return CertificateFields(der: der(0x30, body))?.names.commonName
        }
        #expect(name(der(0x13, [0x61]), der(0x0C, [0xC3, 0xA9])) == "é")
        #expect(name(der(0x14, [0xE9])) == "é")
        #expect(name(der(0x1E, [0, 0xE9])) == "é")
        #expect(name(der(0x0C, [0x61, 0, 0x62])) == "a\0b")
        #expect(name(der(0x13, [0x61]), der(0x0C, [0xFF])) == nil)
        #expect(name() == nil)
    }
}
