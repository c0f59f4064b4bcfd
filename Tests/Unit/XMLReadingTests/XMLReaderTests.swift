import Testing
import XMLReading

@Suite struct XMLReaderTests {
    private func failure(
        _ bytes: some Collection<UInt8>, _ limits: XMLLimits = XMLLimits()
    ) -> XMLError? {
        do {
            _ = try XMLTree.parse(bytes, limits: limits)
            return nil
        } catch {
            return error
        }
    }

    @Test func resolvesNamespacesAndReportsPositions() throws {
        let text = "<a xmlns='urn:a' xmlns:p='urn:p'>\n é<p:b c='1' p:c='2' xml:lang='cy'/></a>"
        let root = try XMLTree.parse(text.utf8)
        #expect(root.name == XMLName(namespace: "urn:a", local: "a") && root.attributes.isEmpty)
        guard case .element(let child) = root.children.last else {
            Issue.record("no child element in \(root)")
            return
        }
        #expect(child.name == XMLName(namespace: "urn:p", local: "b"))
        #expect(child.attributes.map(\.name.namespace) == ["", "urn:p", XMLName.xmlNamespace])
        #expect(child[attribute: "c"] == "1" && child[attribute: "lang"] == nil)
        #expect(child.position == XMLPosition(line: 2, column: 3))
    }

    @Test func joinsTextAndReplacesReferences() throws {
        let text =
            "\u{FEFF}<?xml version='1.0' encoding='UTF-8'?><a>&lt;&#160;<!--c--><![CDATA[&]]></a>"
        #expect(try XMLTree.parse(text.utf8).children == [.text("<\u{A0}&")])
    }

    @Test func deliversEventsUntilTheHandlerStops() throws {
        var events: [XMLEvent] = []
        try XMLReader.read("<a><?p q?><!--c--><![CDATA[d]]>t<b/><broken".utf8) { event, _ in
            events.append(event)
            return events.count < 6
        }
        #expect(
            events == [
                .start(XMLName(local: "a"), attributes: []), .processingInstruction(target: "p"),
                .comment("c"), .cdata("d"), .text("t"), .start(XMLName(local: "b"), attributes: []),
            ])
    }

    @Test(arguments: [
        "<!DOCTYPE a><a/>", "<!DOCTYPE a SYSTEM 'absent.dtd'><a/>",
        "<!DOCTYPE a [<!ENTITY e 'x'><!ENTITY f '&e;&e;'>]><a>&f;</a>",
    ])
    func rejectsDocumentTypes(text: String) {
        #expect(failure(text.utf8)?.reason == .documentType)
    }

    @Test func rejectsOtherEntitiesAndEncodings() {
        #expect(failure("<a>&nbsp;</a>".utf8)?.reason == .undefinedEntity)
        #expect(failure("<?xml version='1.0' encoding='ISO-8859-1'?><a/>".utf8)?.reason == .notUTF8)
        #expect(failure("<a/>".utf8.flatMap { [$0, 0] })?.reason == .notUTF8)
        #expect(failure(Array("<a>".utf8) + [0xE9] + Array("</a>".utf8)) != nil)
    }

    @Test(arguments: ["", "text", "<a>", "<a/><a/>", "<p:a/>", "<a b='1' b='2'/>", "<a b='", "<"])
    func rejectsMalformedDocuments(text: String) {
        guard case .malformed = failure(text.utf8)?.reason else {
            Issue.record("not reported as malformed")
            return
        }
    }

    @Test func errorsNameTheCauseAndPosition() {
        #expect(failure("<a>\n</b>".utf8)?.description == "mismatched tag at line 2, column 3")
    }

    @Test func limitsAreInclusive() {
        let text = "<a><b><c/></b><d/></a>".utf8
        #expect(failure(text, XMLLimits(bytesMax: 22, depthMax: 3, elementsMax: 4)) == nil)
        #expect(failure(text, XMLLimits(bytesMax: 21))?.reason == .tooLarge(limit: 21))
        #expect(failure(text, XMLLimits(depthMax: 2))?.reason == .tooDeep(limit: 2))
        #expect(failure(text, XMLLimits(elementsMax: 3))?.reason == .tooManyElements(limit: 3))
    }

    @Test func limitsAttributesAndNamespaceNames() {
        func attributes(_ count: Int) -> String.UTF8View {
            ("<r>\n<a" + (0..<count).map { " a\($0)='>\"'" }.joined() + "/></r>").utf8
        }
        #expect(failure(attributes(64)) == nil)
        #expect(
            failure(attributes(65))?.description
                == "an element has more than 64 attributes at line 2, column 1")
        let long = String(repeating: "n", count: 256)
        #expect(failure("<a xmlns:p = '\(long)' b='\(long)\(long)'/>".utf8) == nil)
        #expect(failure("<a xmlns:p = '\(long)n'/>".utf8)?.reason == .namespaceTooLong(limit: 256))
    }

    @Test func randomTreesRoundTrip() throws {
        var generator = SplitMix(state: 1)
        for _ in 0..<200 {
            let text = randomElement(depth: 0, using: &generator)
            #expect(write(try XMLTree.parse(text.utf8)) == text)
        }
    }

    @Test func damagedDocumentsKeepTheEventsBalanced() {
        var generator = SplitMix(state: 2)
        for round in 0..<2_000 {
            var bytes = Array(randomElement(depth: 1, using: &generator).utf8)
            for _ in 0...(round % 3) {
                let byte = Array("<>/&'\"! \0x".utf8).randomElement(using: &generator) ?? 0
                bytes[Int.random(in: bytes.indices, using: &generator)] = byte
            }
            #expect(fuzzXMLReader(bytes), "round \(round)")
        }
    }

    private func randomElement(depth: Int, using generator: inout SplitMix) -> String {
        let words = ["a", "é", "&lt;", "&amp;", " ", "🩺", "'"]
        var text = "<e\(depth) v=\"\(words.randomElement(using: &generator) ?? "")\">"
        for _ in 0..<Int.random(in: 0...4, using: &generator) {
            text +=
                depth < 4 && Bool.random(using: &generator)
                ? randomElement(depth: depth + 1, using: &generator)
                : words.randomElement(using: &generator) ?? ""
        }
        return text + "</e\(depth)>"
    }

    private func write(_ tree: XMLTree) -> String {
        func escape(_ text: String) -> String {
            text.map { $0 == "<" ? "&lt;" : $0 == "&" ? "&amp;" : String($0) }.joined()
        }
        let content = tree.children.map { child in
            switch child {
            case .element(let element): write(element)
            case .text(let text): escape(text)
            }
        }
        let value = escape(tree[attribute: "v"] ?? "")
        return "<\(tree.name.local) v=\"\(value)\">\(content.joined())</\(tree.name.local)>"
    }
}

struct SplitMix: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var value = (state ^ (state >> 30)) &* 0xBF58_476D_1CE4_E5B9
        value = (value ^ (value >> 27)) &* 0x94D0_49BB_1331_11EB
        return value ^ (value >> 31)
    }
}
