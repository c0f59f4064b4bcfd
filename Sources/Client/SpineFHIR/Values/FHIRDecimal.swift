import Foundation
import JSON

/// A decimal that keeps its written form, because in FHIR `1.50` is more precise than `1.5`.
///
/// Use it for the decimal properties of your `Codable` resources. Two values are equal if they are written alike; compare
/// ``decimal`` for their size. Coders other than this library's see a `Decimal`, which loses trailing zeros.
public struct FHIRDecimal: Hashable, Sendable, CustomStringConvertible {
    /// The number as it is written in JSON.
    public let description: String

    /// - Throws: `invalidArgument` unless the text is a JSON number, such as `-1.50` or `2e-3`.
    public init(parsing text: String) throws(FHIRError) {
        do {
            if try JSONParser.parse(text.utf8) == .number(text) {
                self.init(lexeme: text)
                return
            }
        } catch {
            throw .invalid("a decimal must be written like -1.50 or 2e-3: \(error)")
        }
        throw .invalid("a decimal must be written like -1.50 or 2e-3, and nothing else")
    }

    /// A whole number.
    public init(_ value: Int) { self.init(lexeme: String(value)) }

    init(lexeme: String) { description = lexeme }

    /// The value for arithmetic, with at most 38 digits; nil if it is out of `Decimal`'s range.
    public var decimal: Decimal? {
        Decimal(string: description, locale: nil).flatMap { $0.isNaN ? nil : $0 }
    }
}

extension FHIRDecimal: ExpressibleByStringLiteral, ExpressibleByIntegerLiteral {
    /// A constant such as `"1.50"`. It traps if that is no number: use ``init(parsing:)`` for input.
    public init(stringLiteral value: StaticString) {
        do { try self.init(parsing: "\(value)") } catch { preconditionFailure("\(error)") }
    }

    /// A whole number.
    public init(integerLiteral value: Int) { self.init(value) }
}

extension FHIRDecimal: Codable {
    /// Reads a number.
    public init(from decoder: any Decoder) throws {
        if let own = decoder as? ValueDecoder {
            self.init(lexeme: try own.lexeme(for: Self.self))
        } else {
            try self.init(parsing: decoder.singleValueContainer().decode(Decimal.self).description)
        }
    }

    /// Writes a number.
    public func encode(to encoder: any Encoder) throws {
        if let own = encoder as? ValueEncoder { return own.store(.number(description)) }
        guard let decimal else {
            throw EncodingError.invalidValue(
                self,
                .init(codingPath: encoder.codingPath, debugDescription: "out of Decimal's range"))
        }
        var container = encoder.singleValueContainer()
        try container.encode(decimal)
    }
}
