/// Finds the source text of elements, moving forward only.
///
/// It checks nothing: the parser must have accepted the document up to the end of the element.
struct ElementLocator {
    private enum Tag { case start, empty, end }

    let document: [UInt8]
    private var offset = 0
    private var tagStart = 0
    private var elementsSeen = 0

    init(document: [UInt8]) { self.document = document }

    /// - Parameter ordinal: counts elements in the order of their start tags; the root is 1.
    mutating func range(ofElement ordinal: Int) -> Range<Int>? {
        var last: Tag?
        while elementsSeen < ordinal {
            last = nextTag()
            if last == nil { return nil }
        }
        let start = tagStart
        var depth = last == .start ? 1 : 0
        while depth > 0 {
            guard let tag = nextTag() else { return nil }
            if tag != .empty { depth += tag == .start ? 1 : -1 }
        }
        return last == nil ? nil : start..<offset
    }

    private mutating func nextTag() -> Tag? {
        while let start = document[offset...].firstIndex(of: UInt8(ascii: "<")) {
            tagStart = start
            offset = start + 1
            if take("!--") {
                skip(through: "-->")
            } else if take("![CDATA[") {
                skip(through: "]]>")
            } else if take("?") {
                skip(through: "?>")
            } else {
                return finishTag()
            }
        }
        return nil
    }

    private mutating func finishTag() -> Tag? {
        let isEnd = take("/")
        var quote: UInt8?
        while offset < document.count {
            let byte = document[offset]
            offset += 1
            if quote != nil {
                if byte == quote { quote = nil }
            } else if byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'") {
                quote = byte
            } else if byte == UInt8(ascii: ">") {
                if isEnd { return .end }
                elementsSeen += 1
                return document[offset - 2] == UInt8(ascii: "/") ? .empty : .start
            }
        }
        return nil
    }

    private mutating func take(_ text: String) -> Bool {
        guard document[offset...].starts(with: text.utf8) else { return false }
        offset += text.utf8.count
        return true
    }

    private mutating func skip(through text: String) {
        while offset < document.count, !take(text) { offset += 1 }
    }
}
