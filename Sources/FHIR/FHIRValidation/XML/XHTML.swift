import XMLReading

/// A narrative's `div`, which is an element in XML and the text of that element in JSON.
///
/// Both directions copy the source text if it parses on its own and declares XHTML as its default
/// namespace, so a round trip changes no byte. Otherwise the element is serialized from its events.
enum XHTML {
    static let namespace = "http://www.w3.org/1999/xhtml"
    static let div = XMLName(namespace: namespace, local: "div")

    /// Whether the source of an element means the same in any document, or in none.
    static func isSelfContained(_ source: ArraySlice<UInt8>) -> Bool {
        guard isUnprefixedDiv(source) else { return false }
        var root: XMLName?
        let parsed: Void? = try? XMLReader.read(source, limits: FHIRXML.limits) { event, _ in
            if root == nil, case .start(let name, _) = event { root = name }
            return true
        }
        return parsed != nil && root == div
    }

    private static func isUnprefixedDiv(_ source: ArraySlice<UInt8>) -> Bool {
        source.starts(with: "<div".utf8) && source.dropFirst(4).first.map(isXMLSpace) == true
    }

    /// The element to write for a stored `div`. Elements in no namespace are taken to be XHTML.
    static func element(from text: String, path: [PathStep]) throws(FHIRXMLError) -> [UInt8] {
        let source = Array(text.utf8)
        var root: XMLName?
        var serializer = XHTMLSerializer(acceptsNoNamespace: true)
        var isSerializable = true
        do {
            try XMLReader.read(source, limits: FHIRXML.limits) { event, _ in
                if root == nil, case .start(let name, _) = event { root = name }
                isSerializable = isSerializable && serializer.receive(event)
                return true
            }
        } catch {
            throw FHIRXMLError(.unwritable, "the narrative is not usable XML: \(error)", path: path)
        }
        var locator = ElementLocator(document: source)
        if root == div, let range = locator.range(ofElement: 1), isUnprefixedDiv(source[range]) {
            return Array(source[range])
        }
        guard root?.local == "div", isSerializable else {
            throw FHIRXMLError(.unwritable, "the narrative is not an XHTML div", path: path)
        }
        return serializer.output.bytes
    }

    /// Replaces CR LF and a single CR by LF, as a parser does (XML 1.0, section 2.11).
    static func normalizingLineEnds(_ source: ArraySlice<UInt8>) -> [UInt8] {
        var result: [UInt8] = []
        var previous: UInt8 = 0
        for byte in source {
            if byte != 0x0A || previous != 0x0D { result.append(byte == 0x0D ? 0x0A : byte) }
            previous = byte
        }
        return result
    }
}

/// Writes the events of one element with XHTML as the default namespace.
struct XHTMLSerializer {
    private let acceptsNoNamespace: Bool
    private(set) var output = XMLOutput()
    private var open: [String] = []
    private var isInStartTag = false

    init(acceptsNoNamespace: Bool) { self.acceptsNoNamespace = acceptsNoNamespace }

    var isComplete: Bool { open.isEmpty }

    /// Returns false for an element or attribute from another namespace.
    mutating func receive(_ event: XMLEvent) -> Bool {
        switch event {
        case .start(let name, let attributes):
            guard name.namespace == XHTML.namespace || acceptsNoNamespace && name.namespace.isEmpty
            else { return false }
            closeStartTag()
            output.append(markup: "<" + name.local)
            if open.isEmpty { output.append(attribute: "xmlns", XHTML.namespace) }
            for attribute in attributes {
                let isXML = attribute.name.namespace == XMLName.xmlNamespace
                guard isXML || attribute.name.namespace.isEmpty else { return false }
                output.append(
                    attribute: (isXML ? "xml:" : "") + attribute.name.local, attribute.value)
            }
            open.append(name.local)
            isInStartTag = true
        case .end:
            let name = open.removeLast()
            output.append(markup: isInStartTag ? "/>" : "</\(name)>")
            isInStartTag = false
        case .text(let text), .cdata(let text):
            closeStartTag()
            output.append(text: text)
        case .comment(let text) where !open.isEmpty:
            closeStartTag()
            output.append(markup: "<!--\(text)-->")
        case .comment, .processingInstruction: break
        }
        return true
    }

    private mutating func closeStartTag() {
        if isInStartTag { output.append(markup: ">") }
        isInStartTag = false
    }
}
