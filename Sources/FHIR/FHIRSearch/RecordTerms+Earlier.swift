import FHIRCore
import JSON
import Primitives
import RecordModel

extension RecordTerms {
    private static let stringBytesMax: Int = 256

    /// The terms of a version at cluster level 5. A member of release 0.5.0 guards its conditional writes by them, so it
    /// would create a duplicate of a resource that lacked them.
    static func earlier(of resource: JSONObject, type: String, id: String) -> [IndexTerm] {
        var terms: [IndexTerm] = []
        func add(_ code: String, _ value: some Sequence<UInt8>) {
            let term = IndexTerm(name: Bytes("\(type).\(code)".utf8), value: Bytes(value))
            if !term.value.isEmpty { terms.append(term) }
        }
        func add(_ code: String, token: Token) {
            guard token.isValid else { return }
            add(code, token.value.utf8)
            add(code + "|", "\(token.system)\0\(token.value)".utf8)
        }
        func texts(_ element: JSONValue?, of types: String...) -> [String] {
            types.contains(type)
                ? flattened(element).compactMap(\.string).filter { !$0.isEmpty } : []
        }
        add("_id", id.utf8)
        for token in identifiers(of: resource, type: type) { add("identifier", token: token) }
        for code in texts(
            resource["gender"], of: "Patient", "Person", "Practitioner", "RelatedPerson")
        {
            add(
                "gender",
                token: Token(system: "http://hl7.org/fhir/administrative-gender", value: code))
        }
        for name in flattened(resource["name"]) {
            for code in ["family", "given"] {
                for text in texts(name[code], of: "Patient", "Practitioner") {
                    add(code, StringFolding.fold(text).prefix(stringBytesMax))
                    add(code + ":exact", text.utf8.prefix(stringBytesMax))
                }
            }
        }
        for text in texts(resource["birthDate"], of: "Patient", "Person", "RelatedPerson") {
            guard let interval = DateInterval(text) else { continue }
            add("birthdate", ordered(interval.lower) + ordered(interval.upper))
            add("birthdate:end", ordered(interval.upper))
        }
        return terms
    }

    /// Returns whether a resource among these version rows lacks those terms, so that it needs cluster level 6.
    package static func lackEarlier(inRows rows: Bytes) throws(DecodingFailure) -> Bool {
        var rest: ArraySlice<UInt8> = rows[...]
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            guard let type: String = ResourceKey(Bytes(row.key))?.type,
                case .put(let record) = try row.decoded().kind
            else { continue }
            let name = Bytes("\(type)._id".utf8)
            if !record.terms.contains(where: { $0.name == name }) { return true }
        }
        return false
    }

    private static func ordered(_ microseconds: Int64) -> Bytes {
        var writer = ByteWriter()
        writer.writeBigEndian(UInt64(bitPattern: microseconds) ^ (1 << 63))
        return writer.bytes
    }
}
