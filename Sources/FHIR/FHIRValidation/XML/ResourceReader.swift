import FHIRSchema
import JSON
import XMLReading

/// Builds the JSON of a resource from XML events. It keeps its own stack and does not recurse.
struct ResourceReader {
    private static let schemaLocation = XMLName(
        namespace: "http://www.w3.org/2001/XMLSchema-instance", local: "schemaLocation")

    /// Set when the root element ends.
    private(set) var resource: JSONValue?
    private var open: [OpenElement] = []
    private var elementCount = 0

    /// Set while the events belong to a narrative.
    private var narrative: XHTMLSerializer?
    private var narrativeOrdinal = 0
    private var previousNarrativeEnd = 0
    private var locator: ElementLocator

    init(document: [UInt8]) { locator = ElementLocator(document: document) }

    private var top: Int { open.count - 1 }

    mutating func receive(_ event: XMLEvent) throws(FHIRXMLError) {
        if case .start = event { elementCount += 1 }
        if narrative != nil { return try receiveInNarrative(event) }
        switch event {
        case .start(let name, let attributes):
            if open.last?.isWrapper ?? true {
                try startResource(name)
            } else {
                try startElement(name)
            }
            if narrative != nil { return try receiveInNarrative(event) }
            for attribute in attributes where attribute.name != Self.schemaLocation {
                try read(attribute)
            }
        case .end: try endElement()
        case .text(let text), .cdata(let text):
            guard text.utf8.allSatisfy(isXMLSpace) else {
                throw failure("text is not allowed here; a value belongs in a 'value' attribute")
            }
        case .comment, .processingInstruction: break
        }
    }

    private mutating func startResource(_ name: XMLName) throws(FHIRXMLError) {
        try check(name, isIn: FHIRXML.namespace)
        guard let type = Schema.r4.resourceType(named: name.local) else {
            throw failure("unknown resource type \(quoted(name.local))")
        }
        guard open.last?.value == nil else { throw failure("only one resource is allowed here") }
        var element = OpenElement(
            type: type, step: open.isEmpty ? PathStep(name: type.name) : nil,
            jsonDepth: open.last?.jsonDepth ?? 1)
        element.members.append(.init("resourceType", .string(type.name)))
        open.append(element)
    }

    private mutating func startElement(_ name: XMLName) throws(FHIRXMLError) {
        guard let property = open[top].type.property(named: name.local) else {
            throw failure("unknown element \(quoted(name.local))")
        }
        let element = property.element
        let isNarrative = property.type.primitive == .xhtml
        try check(name, isIn: isNarrative ? XHTML.namespace : FHIRXML.namespace)
        if element.isXMLAttribute {
            throw failure("'\(element.name)' must be an attribute, not an element")
        }
        if let previous = open[top].current {
            if previous.element.position > element.position {
                throw failure(
                    "element '\(property.name)' is out of order: it must precede '\(previous.name)'"
                )
            }
            if previous.element === element, !element.isRepeating {
                throw failure(
                    "element '\(element.name)\(element.isChoice ? "[x]" : "")' cannot repeat")
            }
        }
        let depth = open[top].jsonDepth + (element.isRepeating ? 2 : 1)
        // A primitive needs an object only for an id or extensions: `endElement` checks that.
        try check(jsonDepth: property.type.kind == .primitive ? depth - 1 : depth)
        let step = open[top].beginChild(property)
        open.append(OpenElement(type: property.type, step: step, jsonDepth: depth))
        if isNarrative {
            narrative = XHTMLSerializer(acceptsNoNamespace: false)
            narrativeOrdinal = elementCount
        }
    }

    private mutating func read(_ attribute: XMLAttribute) throws(FHIRXMLError) {
        let (name, type) = (attribute.name.local, open[top].type)
        guard attribute.name.namespace.isEmpty else {
            throw failure("unknown attribute \(quoted(name)) from another namespace")
        }
        if name == "value", let primitive = type.primitive {
            guard let value = primitive.json(fromAttribute: attribute.value) else {
                throw failure("the value is not a valid \(type.name)")
            }
            open[top].value = value
        } else if type.element(named: name)?.isXMLAttribute == true {
            open[top].members.append(.init(name, .string(attribute.value)))
        } else {
            throw failure("unknown attribute \(quoted(name))")
        }
    }

    private mutating func endElement() throws(FHIRXMLError) {
        open[top].flush()
        let element = open[top]
        var value = JSONValue.object(JSONObject(element.members))
        var companion = JSONValue.null
        if element.isWrapper {
            guard let inner = element.value else { throw failure("a resource is missing") }
            value = inner
        } else if element.type.kind == .primitive {
            if !element.members.isEmpty {
                try check(jsonDepth: element.jsonDepth)
                companion = value
            } else if element.value == nil {
                throw failure("the element needs a 'value' attribute or an extension")
            }
            value = element.value ?? .null
        }
        open.removeLast()
        if open.isEmpty {
            resource = value
        } else if open[top].isWrapper {
            open[top].value = value
        } else {
            open[top].endChild(value, companion: companion)
        }
    }

    private mutating func receiveInNarrative(_ event: XMLEvent) throws(FHIRXMLError) {
        guard narrative?.receive(event) == true else {
            throw failure("a narrative can use only the namespace \(XHTML.namespace)")
        }
        guard narrative?.isComplete == true, let serialized = narrative?.output.bytes else {
            return
        }
        narrative = nil
        open[top].value = .string(String(decoding: narrativeSource() ?? serialized, as: UTF8.self))
        try endElement()
    }

    /// The source text of the narrative that just ended, if it can stand alone.
    private mutating func narrativeSource() -> [UInt8]? {
        guard let range = locator.range(ofElement: narrativeOrdinal) else { return nil }
        let before = locator.document[previousNarrativeEnd..<range.lowerBound]
        previousNarrativeEnd = range.upperBound
        let source = locator.document[range]
        guard XHTML.isSelfContained(source) else { return nil }
        // Carriage returns around the narrative are the file's line ends, and the result should
        // not depend on those. If only the narrative has them, they were copied from its JSON.
        return before.contains(0x0D) ? XHTML.normalizingLineEnds(source) : Array(source)
    }

    private func check(_ name: XMLName, isIn namespace: String) throws(FHIRXMLError) {
        guard name.namespace == namespace else {
            throw failure("element \(quoted(name.local)) must be in the namespace \(namespace)")
        }
    }

    private func check(jsonDepth: Int) throws(FHIRXMLError) {
        guard jsonDepth <= JSONParser.depthMax else {
            throw failure(
                "the JSON form is nested deeper than \(JSONParser.depthMax) levels", .tooCostly)
        }
    }

    private func failure(_ message: String, _ kind: FHIRXMLError.Kind = .malformed) -> FHIRXMLError
    {
        FHIRXMLError(kind, message, path: open.compactMap(\.step))
    }
}
