/// An element with its content. Comments and processing instructions are left out.
package struct XMLTree: Equatable, Sendable {
    package enum Child: Equatable, Sendable {
        case element(XMLTree)
        /// All text between two tags, CDATA sections included.
        case text(String)
    }

    package var name: XMLName
    package var attributes: [XMLAttribute]
    package var children: [Child] = []
    /// The position of the start tag.
    package var position: XMLPosition

    /// The value of an attribute that is in no namespace.
    package subscript(attribute local: String) -> String? {
        attributes.first { $0.name == XMLName(local: local) }?.value
    }

    /// Reads a document and returns its root element.
    package static func parse(
        _ bytes: some Collection<UInt8>, limits: XMLLimits = XMLLimits()
    ) throws(XMLError) -> XMLTree {
        var open: [XMLTree] = []
        var text = ""
        func flushText() {
            if !text.isEmpty { open[open.count - 1].children.append(.text(text)) }
            text = ""
        }
        try XMLReader.read(bytes, limits: limits) { event, position in
            switch event {
            case .start(let name, let attributes):
                flushText()
                open.append(XMLTree(name: name, attributes: attributes, position: position))
            case .end:
                flushText()
                if open.count > 1 {
                    let element = open.removeLast()
                    open[open.count - 1].children.append(.element(element))
                }
            case .text(let part), .cdata(let part): text += part
            case .comment, .processingInstruction: break
            }
            return true
        }
        precondition(open.count == 1, "a well-formed document has one root, not \(open.count)")
        return open[0]
    }
}
