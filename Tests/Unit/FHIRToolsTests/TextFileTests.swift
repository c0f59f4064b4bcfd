import Testing
import TextFiles

@Suite struct TextFileTests {
    @Test func marksDoNotChangeTheText() throws {
        for saved in ["é\r\nb", "\u{FEFF}é\r\nb", "\u{FEFF}\u{FEFF}é\r\n\u{FEFF}b"] {
            #expect(try TextFile.decode(Array(saved.utf8)) == "é\r\nb")
        }
        #expect(try TextFile.decode([]) == "")
    }

    @Test(
        arguments: [
            ([0x70, 0, 0x77, 0], "UTF-16"), ([0, 0x70, 0, 0x77], "UTF-16"),
            ([0xFF, 0xFE, 0x70, 0], "UTF-16"),
            ([0x70, 0x0A, 0xA3, 0x77], "line 2 is in another encoding"),
        ] as [([UInt8], String)])
    func anotherEncodingIsNamedAndNeverGuessed(bytes: [UInt8], cause: String) {
        #expect(TextFile.fault(in: bytes)?.description.contains(cause) == true)
    }

    @Test func aGivenEncodingIsChecked() throws {
        #expect(try TextFile.decode([0x80, 0x92, 0xA3], as: .windows1252) == "€’£")
        #expect(throws: TextError.self) { try TextFile.decode([0x81], as: .windows1252) }
        #expect(throws: TextError.self) {
            try TextFile.decode([0, 0xD8, 0x61, 0], as: .utf16LittleEndian)
        }
    }
}
