import Primitives

/// Where values come from: a store of bytes, made once, of which each value is a piece.
struct Values {
    enum Kind {
        /// Random bytes, which no server can compress.
        case noise
        /// Text that compresses like FHIR JSON: fixed names, drawn contents.
        case documents
        /// Random hexadecimal digits, which compress to half.
        case digits
    }

    private static let storeBytes = 8 << 20
    private let store: [UInt8]
    private let valueBytes: Int

    init(_ kind: Kind, bytes valueBytes: Int, using chance: inout SeededGenerator) {
        self.valueBytes = valueBytes
        var store: [UInt8] = []
        store.reserveCapacity(Self.storeBytes + valueBytes)
        while store.count < Self.storeBytes + valueBytes {
            switch kind {
            case .noise:
                withUnsafeBytes(of: chance.next()) { store.append(contentsOf: $0) }
            case .digits: store += String(chance.next(), radix: 16).utf8
            case .documents:
                store += Self.document(bytes: valueBytes, using: &chance)
            }
        }
        self.store = store
    }

    func draw(using chance: inout SeededGenerator) -> ArraySlice<UInt8> {
        let start = Int.random(in: 0..<Self.storeBytes / valueBytes, using: &chance) * valueBytes
        return store[start..<start + valueBytes]
    }

    private static func document(bytes: Int, using chance: inout SeededGenerator) -> [UInt8] {
        func number(_ digits: Int) -> String {
            String((0..<digits).map { _ in Character(String(chance.next() % 10)) })
        }
        func identifier() -> String { String(chance.next() | 1 << 63, radix: 16) }
        var text =
            "{\"resourceType\":\"Observation\",\"id\":\"\(identifier())\",\"status\":\"final\""
        while text.utf8.count < bytes {
            text +=
                ",\"subject\":{\"reference\":\"Patient/\(identifier())\"},"
                + "\"effectiveDateTime\":\"20\(number(2))-0\(number(1))-1\(number(1))\","
                + "\"component\":[{\"code\":{\"coding\":[{\"system\":\"http://snomed.info/sct\","
                + "\"code\":\"\(number(9))\"}]},\"valueQuantity\":{\"value\":\(number(3)),"
                + "\"system\":\"http://unitsofmeasure.org\",\"code\":\"mm[Hg]\"}}]"
        }
        return Array(text.utf8.prefix(bytes))
    }
}
