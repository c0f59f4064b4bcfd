extension YAMLValue {
    /// The size of the largest file. It also bounds the text that aliases expand to.
    package static let bytesMax = 1 << 20
    /// The deepest nesting of sequences and mappings, with aliases expanded.
    package static let depthMax = 32
    /// The most values in a document, keys included, with aliases expanded.
    package static let valuesMax = 100_000

    /// Reads one document, in UTF-8, or in UTF-16 with a byte order mark. A file without a
    /// document is `.null`.
    ///
    /// Aliases are expanded. `<<` is an ordinary key, as in YAML 1.2. Duplicate keys, keys that are
    /// not scalars, tags outside the core schema and further documents are errors.
    package init(parsing bytes: [UInt8]) throws(YAMLFailure) {
        guard bytes.count <= Self.bytesMax else {
            throw YAMLFailure(line: nil, reason: "the file is larger than \(Self.bytesMax) bytes")
        }
        var builder = DocumentBuilder()
        let events = YAMLEvents(bytes)
        while let (event, line) = try events.next() { try builder.add(event, line: line) }
        self = builder.root ?? .null
    }
}

/// Builds a value from events, without recursion, and enforces the limits as it goes.
private struct DocumentBuilder {
    /// A complete value and its size with aliases expanded.
    private struct Measured {
        var value: YAMLValue
        var values = 1
        var bytes = 0
        var depth = 0
    }

    /// A sequence or mapping whose end has not been read.
    private struct Open {
        let isMapping: Bool
        let anchor: String?
        var size = Measured(value: .null, depth: 1)
        var items: [YAMLValue] = []
        var entries: [YAMLValue.Entry] = []
        var linesOfKeys: [String: Int] = [:]
        var pendingKey: (text: String, line: Int)?
    }

    private(set) var root: YAMLValue?
    private var open: [Open] = []
    private var anchors: [String: Measured] = [:]
    private var values = 0
    private var bytes = 0

    mutating func add(_ event: YAMLEvents.Event, line: Int) throws(YAMLFailure) {
        switch event {
        case .documentStart:
            guard root == nil else {
                throw YAMLFailure(line: line, reason: "a second document begins; only one is read")
            }
        case .scalar(let text, let isNull, let anchor):
            let isKey = open.last.map { $0.isMapping && $0.pendingKey == nil } ?? false
            let scalar = Measured(
                value: isNull && !isKey ? .null : .scalar(text), bytes: text.utf8.count)
            try charge(scalar, line: line)
            try attach(scalar, anchor: anchor, line: line)
        case .alias(let name):
            guard let target = anchors[name] else {
                throw YAMLFailure(line: line, reason: "the alias *\(name) has no anchor before it")
            }
            try charge(target, line: line)
            try attach(target, anchor: nil, line: line)
        case .start(let isMapping, let anchor):
            let collection = Open(isMapping: isMapping, anchor: anchor)
            try charge(collection.size, line: line)
            if let anchor { anchors[anchor] = nil }
            open.append(collection)
        case .end:
            var closed = open.removeLast()
            closed.size.value =
                closed.isMapping ? .mapping(closed.entries) : .sequence(closed.items)
            try attach(closed.size, anchor: closed.anchor, line: line)
        }
    }

    private mutating func charge(_ size: Measured, line: Int) throws(YAMLFailure) {
        values += size.values
        bytes += size.bytes
        if open.count + size.depth > YAMLValue.depthMax {
            throw YAMLFailure(line: line, reason: "nested deeper than \(YAMLValue.depthMax) levels")
        }
        if values > YAMLValue.valuesMax || bytes > YAMLValue.bytesMax {
            throw YAMLFailure(
                line: line,
                reason: "more than \(YAMLValue.valuesMax) values or \(YAMLValue.bytesMax) bytes "
                    + "of text, with aliases expanded")
        }
    }

    private mutating func attach(_ child: Measured, anchor: String?, line: Int) throws(YAMLFailure)
    {
        if let anchor { anchors[anchor] = child }
        guard var parent = open.popLast() else { return root = child.value }
        defer { open.append(parent) }
        parent.size.values += child.values
        parent.size.bytes += child.bytes
        parent.size.depth = max(parent.size.depth, child.depth + 1)
        if !parent.isMapping {
            parent.items.append(child.value)
        } else if let key = parent.pendingKey {
            parent.entries.append(.init(key: key.text, value: child.value, line: key.line))
            parent.pendingKey = nil
        } else {
            guard case .scalar(let key) = child.value else {
                throw YAMLFailure(line: line, reason: "a key must be text, not a list or a map")
            }
            if let first = parent.linesOfKeys.updateValue(line, forKey: key) {
                throw YAMLFailure(
                    line: line, reason: "duplicate key \(key.debugDescription), see line \(first)")
            }
            parent.pendingKey = (key, line)
        }
    }
}
