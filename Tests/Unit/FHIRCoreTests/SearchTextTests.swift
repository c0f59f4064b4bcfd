import FHIRCore
import Testing

@Suite struct SearchTextTests {
    private func fold(_ text: String) -> String {
        String(decoding: StringFolding.fold(text), as: UTF8.self)
    }

    @Test(arguments: [
        ("Müller", "muller"), ("MU\u{308}LLER", "muller"), ("Łódź", "lodz"), ("Øre", "ore"),
        ("Straße", "strasse"), ("STRASSE", "strasse"), ("Æsir", "aesir"), ("Đặng", "dang"),
        ("Ángel  \t Nuñez ", "angel nunez"), ("İstanbul", "istanbul"), ("ΣΊΣΥΦΟΣ", "σισυφοσ"),
        ("σίσυφος", "σισυφοσ"), ("Ёлка", "елка"), ("ЙОД", "иод"),
        ("O'Neill-Smith", "o'neill-smith"),
        ("\u{A0}a\u{3000}b", "a b"), ("名前", "名前"), ("हिन्दी", "हिन्दी"), ("한국", "한국"), ("", ""),
        ("\u{301}", ""), ("Ｆｕｌｌ", "ｆｕｌｌ"), ("🤱", "🤱"),
    ])
    func caseAndAccentsAreTakenAway(_ text: String, _ folded: String) {
        #expect(fold(text) == folded)
        #expect(fold(fold(text)) == folded)
    }

    @Test func typesAndIDs() {
        #expect(ResourceType.all.count == 146)
        #expect(ResourceType.all == ResourceType.all.sorted())
        #expect(ResourceType.exists("Patient") && ResourceType.exists("VisionPrescription"))
        for wrong in ["patient", "Resource", "DomainResource", "", "Element", "Subscription2"] {
            #expect(!ResourceType.exists(wrong))
        }
        for valid in ["a", "A-1.b", "-", String(repeating: "x", count: 64)] {
            #expect(ResourceID.isValid(valid))
        }
        for invalid in ["", "a_b", "é", "a b", "a/b", String(repeating: "x", count: 65)] {
            #expect(!ResourceID.isValid(invalid))
        }
    }

    @Test func escapesInSearchValues() {
        func parts(_ value: String, at separator: Unicode.Scalar = ",") -> [String] {
            SearchValue.split(value, at: separator).map(SearchValue.unescape)
        }
        #expect(parts(#"a\,b,c"#) == ["a,b", "c"])
        #expect(parts(#"s\|t|v"#, at: "|") == ["s|t", "v"])
        #expect(parts(#"a\\,b"#) == [#"a\"#, "b"])
        #expect(parts(#"a\$b\x"#) == [#"a$b\x"#])
    }
}
