/// The header fields of an HTTP request or response, in order (RFC 9110 §5).
///
/// A request is asked for dozens of fields that it lacks, so a lookup compares a hash of the name first.
/// No value contains a line break, so none can add a field to a response.
package struct MessageHeaders: Equatable, Sendable {
    /// Compared without regard to case.
    package struct Name: Equatable, Sendable {
        /// As it was written.
        package let text: String
        fileprivate let hash: UInt32

        /// nil unless the text is a token.
        package init?(_ text: String) {
            var (text, hash, isToken): (String, UInt32, Bool) = (text, 0, !text.isEmpty)
            text.withUTF8 { bytes in
                for byte in bytes {
                    isToken = isToken && Self.isToken(byte)
                    hash = hash &* 33 &+ UInt32(byte | 0x20)
                }
            }
            guard isToken else { return nil }
            (self.text, self.hash) = (text, hash)
        }

        package static func == (a: Name, b: Name) -> Bool {
            a.hash == b.hash && a.text.utf8.count == b.text.utf8.count && a.starts(with: b)
        }

        package func starts(with prefix: Name) -> Bool {
            var (own, other): (String, String) = (text, prefix.text)
            return own.withUTF8 { own in
                other.withUTF8 { other in
                    own.count >= other.count
                        && other.indices.allSatisfy { Self.lower(own[$0]) == Self.lower(other[$0]) }
                }
            }
        }

        private static func lower(_ byte: UInt8) -> UInt8 { byte &- 0x41 < 26 ? byte | 0x20 : byte }

        /// The bits stand for the characters of RFC 9110 §5.6.2.
        private static func isToken(_ byte: UInt8) -> Bool {
            let bits: UInt64 = byte < 64 ? 0x03FF_6CFA_0000_0000 : 0x57FF_FFFF_C7FF_FFFE
            return byte < 128 && bits &>> UInt64(byte) & 1 == 1
        }
    }

    package struct Field: Equatable, Sendable {
        package let name: Name
        package let value: String
    }

    package private(set) var fields: [Field] = []

    package init() {}

    package mutating func reserveCapacity(_ count: Int) { fields.reserveCapacity(count) }

    /// Control characters become spaces, and spaces at both ends are dropped.
    package mutating func append(_ name: Name, _ value: String) {
        fields.append(Field(name: name, value: Self.cleaned(value)))
    }

    /// Repeated fields are joined by commas. Setting replaces all of them.
    package subscript(name: Name) -> String? {
        get {
            guard let first = index(of: name, from: 0) else { return nil }
            guard index(of: name, from: first + 1) != nil else { return fields[first].value }
            return values(of: name).joined(separator: ", ")
        }
        set {
            while let at = index(of: name, from: 0) { fields.remove(at: at) }
            if let newValue { append(name, newValue) }
        }
    }

    package func contains(_ name: Name) -> Bool { index(of: name, from: 0) != nil }

    package func values(of name: Name) -> [String] {
        contains(name) ? fields.filter { $0.name == name }.map(\.value) : []
    }

    /// Whether `append` would keep the value as it is.
    package static func isValid(_ value: String) -> Bool {
        var value: String = value
        return value.withUTF8 { bytes in
            guard let first = bytes.first, let last = bytes.last else { return true }
            // Without an early exit the loop is vectorised, which matters for a long token.
            let controls: UInt8 = bytes.reduce(0) { $0 | (isControl($1) ? 1 : 0) }
            return controls == 0 && first > 0x20 && last > 0x20
        }
    }

    @inline(__always)
    private func index(of name: Name, from start: Int) -> Int? {
        fields.withUnsafeBufferPointer { fields in
            var at: Int = start
            while at < fields.count {
                if fields[at].name.hash == name.hash, fields[at].name == name { return at }
                at += 1
            }
            return nil
        }
    }

    @inline(__always)
    private static func isControl(_ byte: UInt8) -> Bool {
        byte < 0x20 && byte != 0x09 || byte == 0x7F
    }

    static func cleaned(_ value: String) -> String {
        if isValid(value) { return value }
        var bytes: ArraySlice<UInt8> = value.utf8.map { isControl($0) ? 0x20 : $0 }
            .drop { $0 <= 0x20 }
        while let last = bytes.last, last <= 0x20 { bytes.removeLast() }
        return String(decoding: bytes, as: UTF8.self)
    }
}

extension MessageHeaders.Name {
    package static let connection: Self = Self("Connection")!
    package static let contentLength: Self = Self("Content-Length")!
    package static let expect: Self = Self("Expect")!
    package static let host: Self = Self("Host")!
    package static let transferEncoding: Self = Self("Transfer-Encoding")!
}
