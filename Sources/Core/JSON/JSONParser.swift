/// A strict parser of one JSON text (RFC 8259): UTF-8 without a byte order mark, nothing after the
/// value.
package struct JSONParser: ~Copyable {
    /// Objects and arrays inside one another. Real resources stay below 30.
    package static let depthMax = 100
    /// Objects of up to this many members are searched for a duplicate name one by one.
    static let linearMembersMax = 32

    let bytes: UnsafeBufferPointer<UInt8>
    var position = 0
    private let valuesMax: Int
    private var valueCount = 0
    /// Unescaped text of the string being read, kept for its capacity.
    var scratch: [UInt8] = []
    private var openValues = ParserStack<JSONValue>()
    private var openMembers = ParserStack<JSONObject.Member>()

    /// - Parameter valuesMax: bounds memory, since a value of two bytes takes tens of bytes once parsed.
    package static func parse(
        _ bytes: some Collection<UInt8>, valuesMax: Int = .max
    ) throws(JSONParseError) -> JSONValue {
        let parsed = bytes.withContiguousStorageIfAvailable { result(of: $0, valuesMax: valuesMax) }
        if let parsed { return try parsed.get() }
        return try parse(Array(bytes), valuesMax: valuesMax)
    }

    /// Callers in other modules would run the generic form through witness tables.
    package static func parse(_ bytes: [UInt8], valuesMax: Int = .max) throws(JSONParseError)
        -> JSONValue
    {
        try bytes.withUnsafeBufferPointer { result(of: $0, valuesMax: valuesMax) }.get()
    }

    private static func result(of bytes: UnsafeBufferPointer<UInt8>, valuesMax: Int) -> Result<
        JSONValue, JSONParseError
    > {
        var parser = JSONParser(bytes: bytes, valuesMax: valuesMax)
        do { return .success(try parser.parseText()) } catch { return .failure(error) }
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

    @inline(__always)
    private mutating func skipWhitespace() {
        if position < bytes.count, bytes[position] <= 0x20 { skipWhitespaceRun() }
    }

    @inline(never)
    private mutating func skipWhitespaceRun() {
        while position < bytes.count {
            switch bytes[position] {
            case 0x20, 0x0A, 0x0D, 0x09: position += 1
            default: return
            }
        }
    }

    @inline(__always)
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
        skipWhitespace()
        if take(UInt8(ascii: "]")) { return [] }
        let first: Int = openValues.count
        while true {
            let value = try parseValue(depth: depth)
            openValues.push(value)
            if try takeSeparator(or: UInt8(ascii: "]"), .commaOrBracket) { continue }
            return openValues.pop(from: first)
        }
    }

    private mutating func parseObject(depth: Int) throws(JSONParseError) -> JSONObject {
        if depth > Self.depthMax { throw failure(.tooDeep(limit: Self.depthMax)) }
        position += 1
        skipWhitespace()
        if take(UInt8(ascii: "}")) { return JSONObject() }
        let first: Int = openMembers.count
        var names: Set<String>?
        while true {
            let nameOffset = position
            guard position < bytes.count, bytes[position] == UInt8(ascii: "\"") else {
                throw expected(.name)
            }
            let name = try parseString()
            if Self.isDuplicate(name, of: openMembers.items(from: first), &names) {
                throw failure(.duplicateName, at: nameOffset)
            }
            if !take(UInt8(ascii: ":")) {
                skipWhitespace()
                if !take(UInt8(ascii: ":")) { throw expected(.colon) }
            }
            skipWhitespace()
            let value = try parseValue(depth: depth)
            openMembers.push(JSONObject.Member(name, value))
            if try takeSeparator(or: UInt8(ascii: "}"), .commaOrBrace) { continue }
            return JSONObject(openMembers.pop(from: first))
        }
    }

    /// Takes a comma with the white space around it, or else the closing character.
    ///
    /// - Returns: true for a comma.
    @inline(__always)
    private mutating func takeSeparator(or closing: UInt8, _ token: JSONParseError.Token)
        throws(JSONParseError) -> Bool
    {
        skipWhitespace()
        if take(closing) { return false }
        guard take(UInt8(ascii: ",")) else { throw expected(token) }
        skipWhitespace()
        return true
    }

    @inline(__always)
    private mutating func take(_ byte: UInt8) -> Bool {
        guard position < bytes.count, bytes[position] == byte else { return false }
        position &+= 1
        return true
    }

    /// Linear for the few members of most objects; a set beyond, whose canonical equivalence only
    /// asks for a second look.
    @inline(__always)
    private static func isDuplicate(
        _ name: String, of members: UnsafeBufferPointer<JSONObject.Member>,
        _ names: inout Set<String>?
    ) -> Bool {
        if members.count >= linearMembersMax, insert(name, after: members, into: &names) {
            return false
        }
        return members.index(ofName: name) != nil
    }

    /// - Returns: whether the name is new.
    @inline(never)
    private static func insert(
        _ name: String, after members: UnsafeBufferPointer<JSONObject.Member>,
        into names: inout Set<String>?
    ) -> Bool {
        if names == nil { names = Set(members.map { $0.name }) }
        return names?.insert(name).inserted == true
    }
}
