import CYaml

/// The events of libyaml, the parser in the Yams package.
///
/// Yams's own `Parser` is not used: it recurses, and it hashes keys with their aliases expanded,
/// before a caller can apply any limit.
final class YAMLEvents {
    enum Event {
        case documentStart
        case scalar(String, isNull: Bool, anchor: String?)
        case alias(String)
        case start(isMapping: Bool, anchor: String?)
        case end
    }

    private static let tagPrefix = "tag:yaml.org,2002:"
    private static let coreTags = Set(
        ["str", "int", "float", "bool", "null", "seq", "map"].map { tagPrefix + $0 } + ["!"])

    // The parser keeps pointers to itself and to the input, so neither may move.
    private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
    private let input: UnsafeMutablePointer<UInt8>
    private let count: Int

    init(_ bytes: [UInt8]) {
        count = bytes.count
        input = .allocate(capacity: bytes.count + 1)
        input.initialize(from: bytes + [0], count: bytes.count + 1)
        let status = yaml_parser_initialize(parser)
        precondition(status == 1, "out of memory while creating a YAML parser")
        yaml_parser_set_input_string(parser, input, count)
    }

    deinit {
        yaml_parser_delete(parser)
        parser.deallocate()
        input.deallocate()
    }

    /// The next event and its line; `nil` at the end of the input.
    func next() throws(YAMLFailure) -> (Event, line: Int)? {
        while true {
            var event = yaml_event_t()
            guard yaml_parser_parse(parser, &event) == 1 else { throw failure }
            defer { yaml_event_delete(&event) }
            if event.type == YAML_STREAM_END_EVENT || event.type == YAML_NO_EVENT { return nil }
            let line = Int(event.start_mark.line) + 1
            if let converted = try convert(event, line: line) { return (converted, line) }
        }
    }

    private func convert(_ event: yaml_event_t, line: Int) throws(YAMLFailure) -> Event? {
        switch event.type {
        case YAML_DOCUMENT_START_EVENT:
            return .documentStart
        case YAML_ALIAS_EVENT:
            return .alias(string(event.data.alias.anchor) ?? "")
        case YAML_SCALAR_EVENT:
            let scalar = event.data.scalar
            let tag = try coreTag(scalar.tag, line: line)
            let text = String(
                decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length),
                as: UTF8.self)
            let mayBeNull =
                tag.map { $0 == Self.tagPrefix + "null" }
                ?? (scalar.style == YAML_PLAIN_SCALAR_STYLE)
            return .scalar(
                text, isNull: mayBeNull && ["", "~", "null", "Null", "NULL"].contains(text),
                anchor: string(scalar.anchor))
        case YAML_SEQUENCE_START_EVENT:
            _ = try coreTag(event.data.sequence_start.tag, line: line)
            return .start(isMapping: false, anchor: string(event.data.sequence_start.anchor))
        case YAML_MAPPING_START_EVENT:
            _ = try coreTag(event.data.mapping_start.tag, line: line)
            return .start(isMapping: true, anchor: string(event.data.mapping_start.anchor))
        case YAML_SEQUENCE_END_EVENT, YAML_MAPPING_END_EVENT:
            return .end
        default:
            return nil
        }
    }

    private func coreTag(_ tag: UnsafeMutablePointer<UInt8>?, line: Int) throws(YAMLFailure)
        -> String?
    {
        guard let tag = string(tag) else { return nil }
        guard Self.coreTags.contains(tag) else {
            throw YAMLFailure(
                line: line,
                reason: "the tag \(tag.debugDescription) is not supported; "
                    + "quote a value that begins with !")
        }
        return tag
    }

    private func string(_ text: UnsafeMutablePointer<UInt8>?) -> String? {
        text.map { String(cString: UnsafePointer($0)) }
    }

    private var failure: YAMLFailure {
        let state = parser.pointee
        var reason = state.problem.map { String(cString: $0) } ?? "not valid YAML"
        guard state.error != YAML_READER_ERROR else {
            // The decoder runs ahead of the scanner, and reports a byte offset.
            return YAMLFailure(
                line: line(atOffset: state.problem_offset),
                reason: "\(reason); save the file as UTF-8 text")
        }
        if reason.hasPrefix("Maximum nesting level") {
            // libyaml's scanner reads ahead, and can reach its own, higher limit first.
            reason = "nested deeper than \(YAMLValue.depthMax) levels"
        } else if let context = state.context {
            reason += " (\(String(cString: context)) at line \(state.context_mark.line + 1))"
        }
        return YAMLFailure(line: Int(state.problem_mark.line) + 1, reason: reason)
    }

    private func line(atOffset offset: Int) -> Int {
        let newline: [UInt8] =
            switch parser.pointee.encoding {
            case YAML_UTF16LE_ENCODING: [10, 0]
            case YAML_UTF16BE_ENCODING: [0, 10]
            default: [10]
            }
        let before = UnsafeBufferPointer(start: input, count: min(offset, count))
        return 1
            + stride(from: 0, to: before.count, by: newline.count).count {
                before[$0...].starts(with: newline)
            }
    }
}
