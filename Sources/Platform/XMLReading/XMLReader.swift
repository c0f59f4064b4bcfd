import CExpat

/// A namespace-aware reader of UTF-8 XML on top of expat.
///
/// A DOCTYPE is an error. So the five predefined entities are the only ones, nothing expands, and
/// no file or URL is ever opened.
package enum XMLReader {
    /// Calls the handler for each event, with the position where the event begins.
    ///
    /// Events are delivered before the rest of the document is known to be well-formed.
    /// - Parameter handler: returns false to stop reading, which is not an error.
    package static func read(
        _ bytes: some Collection<UInt8>, limits: XMLLimits = XMLLimits(),
        handler: (XMLEvent, XMLPosition) -> Bool
    ) throws(XMLError) {
        let result = withoutActuallyEscaping(handler) { handler in
            let run = { (buffer: UnsafeBufferPointer<UInt8>) in
                Result { () throws(XMLError) in
                    try limits.check(buffer)
                    try ExpatSession(limits: limits, handler: handler).parse(buffer)
                }
            }
            return bytes.withContiguousStorageIfAvailable(run)
                ?? Array(bytes).withUnsafeBufferPointer(run)
        }
        try result.get()
    }
}

/// One expat parser and the state of its callbacks, for one document.
private final class ExpatSession {
    /// Expat puts this between a namespace and a local name. XML cannot contain it.
    private static let separator: XML_Char = 1

    private let parser: XML_Parser
    private let limits: XMLLimits
    private let handler: (XMLEvent, XMLPosition) -> Bool
    private var depth = 0
    private var elements = 0
    private var isInCDATA = false
    /// Expat can deliver a few more callbacks after it has been stopped.
    private var isStopped = false
    private var failure: XMLError?
    /// Reused while consecutive names have the same namespace, to avoid an allocation for each.
    private var lastNamespace = ""

    init(limits: XMLLimits, handler: @escaping (XMLEvent, XMLPosition) -> Bool) {
        guard let parser = XML_ParserCreateNS("UTF-8", Self.separator) else {
            preconditionFailure("out of memory while creating an XML parser")
        }
        self.parser = parser
        self.limits = limits
        self.handler = handler
    }

    deinit { XML_ParserFree(parser) }

    func parse(_ bytes: UnsafeBufferPointer<UInt8>) throws(XMLError) {
        installCallbacks()
        let status = bytes.withMemoryRebound(to: CChar.self) {
            XML_Parse(parser, $0.baseAddress, Int32($0.count), 1)
        }
        if let failure { throw failure }
        guard status != XML_STATUS_OK, !isStopped else { return }
        let code = XML_GetErrorCode(parser)
        let text = XML_ErrorString(code).map { String(cString: $0) } ?? "not well-formed"
        throw XMLError(
            reason: code == XML_ERROR_UNDEFINED_ENTITY ? .undefinedEntity : .malformed(text),
            position: position)
    }

    private func installCallbacks() {
        XML_SetUserData(parser, Unmanaged.passUnretained(self).toOpaque())
        XML_SetElementHandler(
            parser, { session($0)?.start(name: $1, attributes: $2) },
            { data, _ in session(data)?.end() })
        XML_SetCharacterDataHandler(parser) { session($0)?.text($1, count: Int($2)) }
        XML_SetCdataSectionHandler(
            parser, { session($0)?.isInCDATA = true }, { session($0)?.isInCDATA = false })
        XML_SetCommentHandler(parser) { session($0)?.emit(.comment(string($1))) }
        XML_SetProcessingInstructionHandler(parser) { data, target, _ in
            session(data)?.emit(.processingInstruction(target: string(target)))
        }
        XML_SetStartDoctypeDeclHandler(parser) { data, _, _, _, _ in
            session(data)?.stop(.documentType)
        }
        XML_SetXmlDeclHandler(parser) { data, _, encoding, _ in
            if !["", "utf-8", "us-ascii"].contains(string(encoding).lowercased()) {
                session(data)?.stop(.notUTF8)
            }
        }
    }

    private var position: XMLPosition {
        XMLPosition(
            line: Int(XML_GetCurrentLineNumber(parser)),
            column: Int(XML_GetCurrentColumnNumber(parser)) + 1)
    }

    private func start(
        name: UnsafePointer<XML_Char>?, attributes: UnsafeMutablePointer<UnsafePointer<XML_Char>?>?
    ) {
        depth += 1
        elements += 1
        if depth > limits.depthMax { return stop(.tooDeep(limit: limits.depthMax)) }
        if elements > limits.elementsMax {
            return stop(.tooManyElements(limit: limits.elementsMax))
        }
        guard let name, var pair = attributes else { return }
        var list: [XMLAttribute] = []
        while let attribute = pair[0] {
            list.append(XMLAttribute(name: split(attribute), value: string(pair[1])))
            pair += 2
        }
        emit(.start(split(name), attributes: list))
    }

    private func end() {
        depth -= 1
        emit(.end)
    }

    private func text(_ start: UnsafePointer<XML_Char>?, count: Int) {
        let text = String(
            decoding: UnsafeRawBufferPointer(start: start, count: count), as: UTF8.self)
        emit(isInCDATA ? .cdata(text) : .text(text))
    }

    private func split(_ name: UnsafePointer<XML_Char>) -> XMLName {
        var length = 0
        while name[length] != 0, name[length] != Self.separator { length += 1 }
        guard name[length] != 0 else { return XMLName(local: String(cString: name)) }
        let namespace = UnsafeRawBufferPointer(start: name, count: length)
        if !lastNamespace.utf8.elementsEqual(namespace) {
            lastNamespace = String(decoding: namespace, as: UTF8.self)
        }
        return XMLName(namespace: lastNamespace, local: String(cString: name + length + 1))
    }

    private func emit(_ event: XMLEvent) {
        if !isStopped, !handler(event, position) { stop(nil) }
    }

    private func stop(_ reason: XMLError.Reason?) {
        guard !isStopped else { return }
        isStopped = true
        failure = reason.map { XMLError(reason: $0, position: position) }
        XML_StopParser(parser, 0)
    }
}

private func session(_ userData: UnsafeMutableRawPointer?) -> ExpatSession? {
    userData.map { Unmanaged<ExpatSession>.fromOpaque($0).takeUnretainedValue() }
}

private func string(_ text: UnsafePointer<XML_Char>?) -> String {
    text.map { String(cString: $0) } ?? ""
}
