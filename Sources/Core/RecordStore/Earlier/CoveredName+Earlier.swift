import Primitives
import RecordModel

/// How the values of one name of record terms correspond to derived terms
/// (docs/formats/fhir-records.md, "Terms without rows").
///
/// Invariant: for the values of one token system, and for all values of the other forms, the ranges that `terms(for:)`
/// returns are disjoint and in the order of the values.
final class CoveredName: Sendable {
    enum Form: Sendable {
        /// The rest of the key.
        case id
        /// A code in any system.
        case token
        /// A system, a zero and a code.
        case systemToken
        case folded
        /// A text that differs from its folded form only in the case of its first letter.
        case capitalised
        /// The start and the end of a day in UTC. The derived term has that day in the index's time zone.
        case day
        case dayEnd

        var tag: UInt8 {
            switch self {
            case .id: 0
            case .folded, .capitalised: 1
            case .token, .systemToken: 2
            case .day, .dayEnd: 7
            }
        }

        /// Whether a derived term can cover the value.
        func admits(_ value: PackedRows.Raw) -> Bool {
            guard headBytes + value.count < termBytesMax, let first = value.first else {
                return false
            }
            switch self {
            case .id: return false
            case .token, .systemToken:
                var zeros = 0
                for byte in value.bytes(from: 0) { zeros &+= byte == 0 ? 1 : 0 }
                return zeros == (self == .token ? 0 : 1)
            case .folded: return true
            case .capitalised: return capitals.contains(first)
            case .day, .dayEnd:
                guard value.count == (self == .day ? 16 : 8) else { return false }
                let start = time(in: value, at: 0)
                guard times.contains(start), start % CoveredName.day == 0 else { return false }
                return self == .dayEnd || time(in: value, at: 8) == start + CoveredName.day
            }
        }
    }

    /// A derived term of this length may have been cut.
    private static let termBytesMax = 256
    private static let headBytes = 3
    private static let day: Int64 = 86_400_000_000
    /// Keeps sums of times from overflowing.
    private static let times: ClosedRange<Int64> = -(1 << 62)...(1 << 62)
    private static let capitals = UInt8(ascii: "A")...UInt8(ascii: "Z")
    private static let smallLetters = UInt8(ascii: "a")...UInt8(ascii: "z")
    private static let caseBit: UInt8 = 0x20

    let name: Bytes
    let keyPrefix: Bytes
    let form: Form
    /// The start of its derived terms: the type, the parameter and the tag.
    let head: Bytes

    init(name: Bytes, keyPrefix: Bytes, form: Form, head: Bytes) {
        (self.name, self.keyPrefix, self.form, self.head) = (name, keyPrefix, form, head)
    }

    var needsPostings: Bool { form != .id }

    /// The derived terms of which any one covers the value; nil if none can.
    func terms(for value: Bytes) -> TermRange? {
        guard value.withUnsafeBytes({ form.admits($0) }) else { return nil }
        switch form {
        case .id: return nil
        case .token: return .prefix(term(value[...], separator: 0))
        case .systemToken:
            return value.firstIndex(of: 0).map {
                .exact(term(value[($0 + 1)...], separator: 0, value[..<$0]))
            }
        case .folded: return .exact(term(value[...]))
        case .capitalised: return .exact(term([], separator: value[0] | Self.caseBit, value[1...]))
        case .day, .dayEnd:
            let start = Self.time(value[...]) - (form == .day ? 0 : Self.day)
            return TermRange(
                lower: term(at: start - Self.day / 2), upper: term(at: start + Self.day / 2))
        }
    }

    /// The only value that a derived term can cover. `terms(for:)` tells whether it does.
    ///
    /// - Parameter system: replaces the system of a `systemToken`.
    func value(of term: Bytes, system: Bytes? = nil) -> Bytes? {
        let rest = term.dropFirst(head.count)
        switch form {
        case .id: return nil
        case .token: return rest.firstIndex(of: 0).map { Bytes(rest[..<$0]) }
        case .systemToken:
            guard let zero = rest.firstIndex(of: 0) else { return nil }
            var value: Bytes = system ?? Bytes(rest[(zero + 1)...])
            value.append(0)
            value += rest[..<zero]
            return value
        case .folded: return Bytes(rest)
        case .capitalised:
            guard let first = rest.first, Self.smallLetters.contains(first) else { return nil }
            return [first & ~Self.caseBit] + rest.dropFirst()
        case .day, .dayEnd:
            let time = Self.time(rest)
            guard Self.times.contains(time) else { return nil }
            let noon = time + Self.day / 2
            return value(ofDay: noon - (noon % Self.day + Self.day) % Self.day)
        }
    }

    /// The derived terms that can cover the values from one on. For a `systemToken`, pass only the code.
    func terms(from value: ArraySlice<UInt8>) -> TermRange {
        var range = TermRange.prefix(head)
        switch form {
        case .id, .token, .systemToken, .folded: range.lower = term(value)
        case .capitalised:
            range.upper = term([Self.smallLetters.upperBound + 1])
            if let first = value.first, first >= Self.capitals.lowerBound {
                range.lower =
                    Self.capitals.contains(first)
                    ? term([], separator: first | Self.caseBit, value.dropFirst()) : range.upper
            } else {
                range.lower = term([Self.smallLetters.lowerBound])
            }
        case .day, .dayEnd:
            let time = max(Self.time(value), Self.times.lowerBound)
            range.lower = term(at: time - 2 * Self.day)
        }
        return range
    }

    private func term(
        _ first: ArraySlice<UInt8>, separator: UInt8? = nil, _ second: ArraySlice<UInt8> = []
    ) -> Bytes {
        var term = Bytes()
        term.reserveCapacity(head.count + first.count + 1 + second.count)
        term += head
        term += first
        if let separator { term.append(separator) }
        term += second
        return term
    }

    private func term(at time: Int64) -> Bytes { term(Self.bytes(time)[...]) }

    private func value(ofDay start: Int64) -> Bytes {
        let end = Self.bytes(start + Self.day)
        return form == .day ? Self.bytes(start) + end : end
    }

    private static func time(in value: PackedRows.Raw, at offset: Int) -> Int64 {
        let number = value.loadUnaligned(fromByteOffset: offset, as: UInt64.self).bigEndian
        return Int64(bitPattern: number ^ (1 << 63))
    }

    /// Of the first eight bytes. Missing ones count as zero.
    private static func time(_ bytes: ArraySlice<UInt8>) -> Int64 {
        var number: UInt64 = 0
        for (index, byte) in bytes.prefix(8).enumerated() {
            number |= UInt64(byte) << (56 - 8 * index)
        }
        return Int64(bitPattern: number ^ (1 << 63))
    }

    private static func bytes(_ time: Int64) -> Bytes {
        withUnsafeBytes(of: (UInt64(bitPattern: time) ^ (1 << 63)).bigEndian) { Bytes($0) }
    }
}
