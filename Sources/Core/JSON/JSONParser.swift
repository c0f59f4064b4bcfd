/// A strict parser of one JSON text (RFC 8259): UTF-8 without a byte order mark, nothing after the
/// value.
package struct JSONParser {
    /// Objects and arrays inside one another. Real resources stay below 30.
    package static let depthMax = 100
    /// Objects of up to this many members are searched for a duplicate name one by one.
    static let linearMembersMax = 16

    let bytes: UnsafeBufferPointer<UInt8>
    var position = 0
    private let valuesMax: Int
    private var valueCount = 0
    /// Unescaped text of the string being read, kept for its capacity.
    var scratch: [UInt8] = []

    /// - Parameter valuesMax: bounds memory, since a value of two bytes takes tens of bytes once parsed.
    package static func parse(
        _ bytes: some Collection<UInt8>, valuesMax: Int = .max
    ) throws(JSONParseError) -> JSONValue {
        let parsed = bytes.withContiguousStorageIfAvailable { buffer in
            var parser = JSONParser(bytes: buffer, valuesMax: valuesMax)
            return Result { () throws(JSONParseError) in try parser.parseText() }
        }
        if let parsed { return try parsed.get() }
        return try parse(Array(bytes), valuesMax: valuesMax)
    }

    private init(bytes: UnsafeBufferPointer<UInt8>, valuesMax: Int) {
        self.bytes = bytes
        self.valuesMax = valuesMax
    }

    private mutating func parseText() throws(JSONParseError) -> JSONValue {
        skipWhitespace()
        let value = try parseValue(depth: 0)
        skipWhitespace()
        if position < bytes.count { throw failure(.trailingBytes) }
        #if DEBUG
            ParseObserver.current?(value)
        #endif
        return value
    }

    /// Lines are counted only here, so valid text does not pay for them.
    @inline(never)
    func failure(_ reason: JSONParseError.Reason, at offset: Int? = nil) -> JSONParseError {
        let offset = offset ?? position
        return JSONParseError(reason: reason, offset: offset).after(bytes[..<offset])
    }

    func expected(_ token: JSONParseError.Token, at offset: Int? = nil) -> JSONParseError {
        let offset = offset ?? position
        var error = failure(
            offset < bytes.count ? .unexpectedByte(bytes[offset]) : .unexpectedEnd, at: offset)
        error.expected = token
        return error
    }

    mutating func skipWhitespace() {
        while position < bytes.count {
            switch bytes[position] {
            case 0x20, 0x0A, 0x0D, 0x09: position += 1
            default: return
            }
        }
    }

    private mutating func parseValue(depth: Int) throws(JSONParseError) -> JSONValue {
        guard position < bytes.count else { throw expected(.value) }
        guard valueCount < valuesMax else { throw failure(.tooManyValues(limit: valuesMax)) }
        valueCount += 1
        switch bytes[position] {
        case UInt8(ascii: "{"): return .object(try parseObject(depth: depth + 1))
        case UInt8(ascii: "["): return .array(try parseArray(depth: depth + 1))
        case UInt8(ascii: "\""): return .string(try parseString())
        case UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"):
            return .number(try parseNumber())
        case UInt8(ascii: "t"): return try parseLiteral("true", .bool(true))
        case UInt8(ascii: "f"): return try parseLiteral("false", .bool(false))
        case UInt8(ascii: "n"): return try parseLiteral("null", .null)
        default: throw expected(.value)
        }
    }

    private mutating func parseLiteral(
        _ text: StaticString, _ value: JSONValue
    ) throws(JSONParseError) -> JSONValue {
        let end = position + text.utf8CodeUnitCount
        guard end <= bytes.count else { throw failure(.invalidLiteral) }
        for i in 0..<text.utf8CodeUnitCount where bytes[position + i] != text.utf8Start[i] {
            throw failure(.invalidLiteral)
        }
        position = end
        return value
    }

    private mutating func parseArray(depth: Int) throws(JSONParseError) -> [JSONValue] {
        if depth > Self.depthMax { throw failure(.tooDeep(limit: Self.depthMax)) }
        position += 1
        var values: [JSONValue] = []
        skipWhitespace()
        if take(UInt8(ascii: "]")) { return values }
        while true {
            skipWhitespace()
            values.append(try parseValue(depth: depth))
            skipWhitespace()
            if take(UInt8(ascii: "]")) { return values }
            if !take(UInt8(ascii: ",")) { throw expected(.commaOrBracket) }
        }
    }

    private mutating func parseObject(depth: Int) throws(JSONParseError) -> JSONObject {
        if depth > Self.depthMax { throw failure(.tooDeep(limit: Self.depthMax)) }
        position += 1
        var members: [JSONObject.Member] = []
        var names: Set<String> = []
        skipWhitespace()
        if take(UInt8(ascii: "}")) { return JSONObject(members) }
        while true {
            skipWhitespace()
            let nameOffset = position
            guard position < bytes.count, bytes[position] == UInt8(ascii: "\"") else {
                throw expected(.name)
            }
            let name = try parseString()
            if isDuplicate(name, of: members, &names) {
                throw failure(.duplicateName, at: nameOffset)
            }
            skipWhitespace()
            if !take(UInt8(ascii: ":")) { throw expected(.colon) }
            skipWhitespace()
            let value = try parseValue(depth: depth)
            skipWhitespace()
            let isLast = take(UInt8(ascii: "}"))
            if members.isEmpty, !isLast { members.reserveCapacity(4) }
            members.append(JSONObject.Member(name, value))
            if isLast { return JSONObject(members) }
            if !take(UInt8(ascii: ",")) { throw expected(.commaOrBrace) }
        }
    }

    private mutating func take(_ byte: UInt8) -> Bool {
        guard position < bytes.count, bytes[position] == byte else { return false }
        position += 1
        return true
    }

    /// Linear for the few members of most objects; a set beyond, whose canonical equivalence only
    /// asks for a second look.
    private func isDuplicate(
        _ name: String, of members: [JSONObject.Member], _ names: inout Set<String>
    ) -> Bool {
        if members.count < Self.linearMembersMax {
            return members.contains { sameScalars($0.name, name) }
        }
        if names.isEmpty { names.formUnion(members.map(\.name)) }
        if names.insert(name).inserted { return false }
        return members.contains { sameScalars($0.name, name) }
    }
}
