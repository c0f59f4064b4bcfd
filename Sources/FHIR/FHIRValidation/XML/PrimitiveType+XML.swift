import FHIRSchema
import JSON

extension PrimitiveType {
    /// The JSON for a `value` attribute; nil if it is not a boolean or number as the type requires.
    /// A number keeps its text, and with it its precision.
    func json(fromAttribute text: String) -> JSONValue? {
        switch jsonKind {
        case .string: return .string(text)
        case .boolean: return text == "true" ? .bool(true) : text == "false" ? .bool(false) : nil
        case .number:
            var bytes = Array(text.utf8)[...]
            // R4 "Data Types" allows a plus sign on these two types. JSON has none.
            if self == .integer || self == .positiveInt, bytes.first == UInt8(ascii: "+") {
                bytes.removeFirst()
                guard let first = bytes.first, first > UInt8(ascii: "0") else { return nil }
            }
            let allowed = self == .decimal ? "0123456789-+.eE" : "0123456789-"
            guard bytes.allSatisfy(allowed.utf8.contains) else { return nil }
            return try? JSONParser.parse(bytes)
        }
    }
}
