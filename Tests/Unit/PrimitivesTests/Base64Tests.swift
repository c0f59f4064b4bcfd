import Foundation
import Primitives
import Testing

@Suite struct Base64Tests {
    /// RFC 4648, section 10.
    @Test(arguments: [
        ("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg=="),
        ("fooba", "Zm9vYmE="), ("foobar", "Zm9vYmFy"),
    ])
    func vectors(plain: String, padded: String) {
        let unpadded = String(padded.prefix { $0 != "=" })
        #expect(Base64.standard.encode(Array(plain.utf8)) == unpadded)
        #expect(Base64.standard.decode(unpadded.utf8) == Array(plain.utf8))
        #expect(Base64.standard.decode(leniently: " \(padded)\n") == Array(plain.utf8))
    }

    @Test(arguments: ["Z", "Zm9vY", "Zm 9v", "Zm-v", "Zg==", "Zh", "Zé"])
    func otherTextIsRejected(text: String) {
        #expect(Base64.standard.decode(text.utf8) == nil)
    }

    @Test func onlyWhiteSpaceAndFinalPaddingAreSkipped() {
        let wrapped = "\tZm9v\r\n\u{A0}Yg\u{2028}= =\n"
        #expect(Base64.standard.decode(leniently: wrapped) == Array("foob".utf8))
        for text in ["Zm9v\0", "Zm9v\u{7F}", "Zm9vé", "Zg==Zg==", "Zm9v\u{200B}"] {
            #expect(Base64.standard.decode(leniently: text) == nil)
        }
    }

    @Test func randomBytesAgreeWithFoundation() {
        var random = SeededGenerator(seed: 1)
        for count in 0..<300 {
            let bytes = (0..<count).map { _ in UInt8.random(in: 0...255, using: &random) }
            let standard = Data(bytes).base64EncodedString().replacing("=", with: "")
            let url = standard.replacing("+", with: "-").replacing("/", with: "_")
            #expect(Base64.standard.encode(bytes) == standard && Base64.url.encode(bytes) == url)
            #expect(Base64.standard.decode(standard.utf8) == bytes)
            #expect(Base64.url.decode(url.utf8) == bytes)
        }
    }
}
