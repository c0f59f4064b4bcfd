/// A JSON value kept without loss: numbers are the text that was written (FHIR R4 "JSON", decimals
/// keep their precision), objects keep the order of their members, strings are exact.
@usableFromInline
package enum JSONValue: Sendable {
    case object(JSONObject)
    case array([JSONValue])
    case string(String)
    /// The number's lexeme, as in RFC 8259 section 6: `1.50`, `-0`, `1E+400`.
    case number(String)
    case bool(Bool)
    case null
}

extension JSONValue {
    @inlinable package var object: JSONObject? {
        if case .object(let object) = self { return object }
        return nil
    }

    @inlinable package var array: [JSONValue]? {
        if case .array(let array) = self { return array }
        return nil
    }

    @inlinable package var string: String? {
        if case .string(let string) = self { return string }
        return nil
    }

    package static func integer(_ value: some BinaryInteger) -> JSONValue { .number(String(value)) }

    /// The member of an object; nil for what is no object.
    @inlinable package subscript(name: String) -> JSONValue? { object?[name] }

    /// Whether the value is an object with a member that is exactly this string. It copies no value.
    package func has(_ name: String, equalTo text: String) -> Bool {
        guard case .object(let object) = self else { return false }
        return object.has(name, equalTo: text)
    }
}

/// Members in their written order. No two have the same name.
@usableFromInline
package struct JSONObject: Sendable {
    @usableFromInline
    package struct Member: Sendable {
        package var name: String
        package var value: JSONValue
        package init(_ name: String, _ value: JSONValue) {
            self.name = name
            self.value = value
        }
    }

    package private(set) var members: [Member]

    /// Names that occur twice are a bug of the caller: parsers refuse them first.
    package init(_ members: [Member] = []) { self.members = members }

    package init(_ members: KeyValuePairs<String, JSONValue>) {
        self.members = members.map { Member($0.key, $0.value) }
    }

    /// Setting a value keeps the member's place, or appends; setting nil removes.
    @usableFromInline
    package subscript(name: String) -> JSONValue? {
        get {
            members.withUnsafeBufferPointer { members in
                guard let at = members.index(ofName: name) else { return nil }
                return members[at].value
            }
        }
        set {
            switch (index(of: name), newValue) {
            case (let at?, let value?): members[at].value = value
            case (let at?, nil): members.remove(at: at)
            case (nil, let value?): members.append(Member(name, value))
            case (nil, nil): break
            }
        }
    }

    /// Replaces the member where it is, or puts it directly after another one, or first.
    package mutating func set(_ name: String, to value: JSONValue, after earlier: String?) {
        if let at = index(of: name) {
            // The members are usually shared, and a write would copy them.
            if case .string = value, members[at].value == value { return }
            members[at].value = value
        } else {
            let at = earlier.flatMap { index(of: $0) }.map { $0 + 1 } ?? 0
            members.insert(Member(name, value), at: at)
        }
    }

    package func index(of name: String) -> Int? {
        members.withUnsafeBufferPointer { $0.index(ofName: name) }
    }

    /// Whether a member is exactly this string. It copies no value.
    package func has(_ name: String, equalTo text: String) -> Bool {
        members.withUnsafeBufferPointer { members in
            guard let at = members.index(ofName: name), case .string(let found) = members[at].value
            else { return false }
            return sameScalars(found, text)
        }
    }

    /// Changes a value in place.
    package mutating func setValue(at index: Int, to value: JSONValue) {
        members[index].value = value
    }

    /// Gives every value to the closure, in order, and keeps what it returns.
    package mutating func mapValues(_ transform: (String, JSONValue) -> JSONValue) {
        for at in members.indices {
            members[at].value = transform(members[at].name, members[at].value)
        }
    }
}

extension UnsafeBufferPointer<JSONObject.Member> {
    @inline(__always)
    func index(ofName name: String) -> Int? {
        let wanted = StringWords(name)
        var at: Int = 0
        // This loop calls nothing, which keeps it in registers.
        while wanted.isShortASCII, at < count {
            let found = StringWords(self[at].name)
            if found.low == wanted.low, found.high == wanted.high { return at }
            guard found.isShortASCII else { break }
            at &+= 1
        }
        return at == count ? nil : index(ofName: name, from: at)
    }

    @inline(never)
    private func index(ofName name: String, from first: Int) -> Int? {
        let length: Int = name.utf8.count
        return (first..<count).first {
            self[$0].name.utf8.count == length && sameScalars(self[$0].name, name)
        }
    }
}

/// Equality of what would be written: Swift's own string equality is canonical equivalence, which
/// takes a composed and a decomposed accent for the same.
@inlinable @inline(__always)
package func sameScalars(_ a: String, _ b: String) -> Bool {
    let (first, second) = (StringWords(a), StringWords(b))
    // Strings with the same bits are equal, whatever the bits mean.
    if first.low == second.low, first.high == second.high { return true }
    if first.isShortASCII, second.isShortASCII { return false }
    return sameBytes(a, b)
}

@usableFromInline @inline(never)
func sameBytes(_ a: String, _ b: String) -> Bool {
    guard a.utf8.count == b.utf8.count else { return false }
    let contiguous = a.utf8.withContiguousStorageIfAvailable { a in
        b.utf8.withContiguousStorageIfAvailable { a.hasBytes(of: $0) }
    }
    return (contiguous ?? nil) ?? a.utf8.elementsEqual(b.utf8)
}

extension String {
    /// Several times as fast as `utf8.contains(where:)`, which decodes an index for each byte.
    @inlinable @inline(__always)
    package func containsByte(where test: (UInt8) -> Bool) -> Bool {
        utf8.withContiguousStorageIfAvailable { $0.contains(where: test) }
            ?? utf8.contains(where: test)
    }
}

extension JSONValue: Equatable {
    @usableFromInline
    package static func == (a: JSONValue, b: JSONValue) -> Bool {
        switch (a, b) {
        case (.object(let a), .object(let b)): return a == b
        case (.array(let a), .array(let b)): return a == b
        case (.string(let a), .string(let b)): return sameScalars(a, b)
        case (.number(let a), .number(let b)): return sameScalars(a, b)
        case (.bool(let a), .bool(let b)): return a == b
        case (.null, .null): return true
        default: return false
        }
    }
}

/// The same members in the same order.
extension JSONObject: Equatable {
    @usableFromInline
    package static func == (a: JSONObject, b: JSONObject) -> Bool {
        a.members.count == b.members.count
            && zip(a.members, b.members).allSatisfy {
                sameScalars($0.name, $1.name) && $0.value == $1.value
            }
    }
}

extension JSONValue: ExpressibleByStringLiteral, ExpressibleByArrayLiteral,
    ExpressibleByDictionaryLiteral, ExpressibleByBooleanLiteral, ExpressibleByIntegerLiteral
{
    @inlinable package init(stringLiteral value: String) { self = .string(value) }
    @inlinable package init(booleanLiteral value: Bool) { self = .bool(value) }
    @usableFromInline package init(integerLiteral value: Int) { self = .number(String(value)) }
    @usableFromInline package init(arrayLiteral elements: JSONValue...) { self = .array(elements) }
    @usableFromInline package init(dictionaryLiteral elements: (String, JSONValue)...) {
        self = .object(JSONObject(elements.map { JSONObject.Member($0.0, $0.1) }))
    }
}
