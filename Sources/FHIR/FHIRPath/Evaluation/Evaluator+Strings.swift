/// FHIRPath 5.6. Lengths and indices count Unicode scalars, and comparisons are exact.
extension Evaluator {
    mutating func stringFunction(
        _ call: Call, _ input: Items, _ first: Items?, _ second: Items?
    ) throws(FHIRPathError) -> Items {
        let function = call.function
        if function == .join { return try join(input, first?.string(for: "join()") ?? "") }
        guard let text = try input.string(for: function.label) else { return Items() }
        try budget.charge(bytes: text.utf8.count)
        let scalars = text.unicodeScalars
        switch function {
        case .length: return Items(.checked(integer: scalars.count))
        case .upper, .lower:
            try budget.charge(text.utf8.count)
            return try built(function == .upper ? text.uppercased() : text.lowercased())
        case .trim:
            let bytes = Array(text.utf8.drop(while: \.isSpace))
            let end = bytes.lastIndex { !$0.isSpace } ?? -1
            return try built(String(decoding: bytes[..<(end + 1)], as: UTF8.self))
        case .toChars: return try split(text, at: "")
        case .substring:
            guard let start = try first?.integer(for: "substring()"), start >= 0,
                case let rest = scalars.dropFirst(start), !rest.isEmpty
            else { return Items() }
            let length = try second?.integer(for: "substring()")
            return try built(String(length.map { rest.prefix(max(0, $0)) } ?? rest))
        default:
            guard let pattern = try first?.string(for: function.label) else { return Items() }
            let replacement = try second?.string(for: function.label)
            if second != nil, replacement == nil { return Items() }
            try budget.charge(bytes: pattern.utf8.count)
            return try search(call, text, pattern, replacement ?? "")
        }
    }

    private mutating func search(
        _ call: Call, _ text: String, _ pattern: String, _ replacement: String
    ) throws(FHIRPathError) -> Items {
        switch call.function {
        case .startsWith: return Items(boolean: text.utf8.starts(with: pattern.utf8))
        case .endsWith:
            return Items(boolean: text.utf8.reversed().starts(with: pattern.utf8.reversed()))
        case .contains, .indexOf:
            let bytes = Array(text.utf8)
            let offset = try find(Array(pattern.utf8), in: bytes, from: 0)
            if call.function == .contains { return Items(boolean: offset != nil) }
            let index = offset.map { bytes[..<$0].count { !UTF8.isContinuation($0) } }
            return Items(.checked(integer: index ?? -1))
        case .split: return try split(text, at: pattern)
        case .replace:
            guard pattern.isEmpty else { return try join(split(text, at: pattern), replacement) }
            var pieces: Items = [.string("")]
            pieces.append(contentsOf: try split(text, at: ""))
            pieces.append(.string(""))
            return try join(pieces, replacement)
        case .replaceMatches:
            if pattern.isEmpty { return Items(.string(text)) }
            let program = try regex(of: call, pattern)
            return try built(program.replacing(in: text, with: replacement, budget: &budget))
        default:
            let program = try regex(of: call, pattern)
            return Items(boolean: try program.matches(text, budget: &budget))
        }
    }

    private mutating func regex(of call: Call, _ pattern: String) throws(FHIRPathError)
        -> RegexProgram
    {
        if let compiled = call.regex { return compiled }
        let program = try RegexCompiler.compile(pattern, anchored: call.function == .matchesFull)
        try budget.charge(4 * pattern.utf8.count + FHIRPathLimits.regexSizeMax / 16)
        return program
    }

    private mutating func built(_ text: String) throws(FHIRPathError) -> Items {
        try StepBudget.checkString(bytes: text.utf8.count)
        try budget.charge(bytes: text.utf8.count)
        return Items(.string(text))
    }

    /// The byte offset of the first occurrence. Each partial match is charged.
    private mutating func find(
        _ pattern: [UInt8], in bytes: [UInt8], from start: Int
    ) throws(FHIRPathError) -> Int? {
        var offset = start
        while offset + pattern.count <= bytes.count {
            var length = 0
            while length < pattern.count, bytes[offset + length] == pattern[length] { length += 1 }
            if length > 0 { try budget.charge(bytes: length) }
            if length == pattern.count { return offset }
            offset += 1
        }
        return nil
    }

    /// An empty separator splits the text into its scalars.
    private mutating func split(_ text: String, at separator: String) throws(FHIRPathError) -> Items
    {
        var pieces = Items()
        if separator.isEmpty {
            try budget.charge(text.utf8.count)
            for scalar in text.unicodeScalars {
                pieces.append(.string(String(scalar)))
                try pieces.checkSize()
            }
            return pieces
        }
        let (bytes, separator) = (Array(text.utf8), Array(separator.utf8))
        var start = 0
        while start <= bytes.count {
            let end = try find(separator, in: bytes, from: start) ?? bytes.count
            pieces.append(.string(String(decoding: bytes[start..<end], as: UTF8.self)))
            try pieces.checkSize()
            start = end + separator.count
        }
        return pieces
    }

    private mutating func join(_ pieces: Items, _ separator: String) throws(FHIRPathError) -> Items
    {
        var result: String?
        for piece in pieces {
            guard let text = try Items(piece).string(for: "join()") else { continue }
            let added = result == nil ? text : separator + text
            try StepBudget.checkString(bytes: (result?.utf8.count ?? 0) + added.utf8.count)
            try budget.charge(bytes: added.utf8.count)
            if result == nil { result = added } else { result?.append(added) }
        }
        return Items(result.map { .string($0) })
    }
}
