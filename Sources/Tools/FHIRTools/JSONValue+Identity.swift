import JSON
import SnapshotArchive

extension JSONValue {
    /// The value with members in name order, so that equal content has equal bytes.
    var sorted: JSONValue {
        switch self {
        case .object(let object):
            let members = object.members.map { JSONObject.Member($0.name, $0.value.sorted) }
            return .object(JSONObject(members.sorted { $0.name < $1.name }))
        case .array(let items): return .array(items.map(\.sorted))
        case .string, .number, .bool, .null: return self
        }
    }

    /// The first 128 bits of the value's SHA-256, in hexadecimal. Changing this function would make
    /// a repeated import create duplicates.
    func derivedID() throws -> String {
        String(try SHA256Digest(of: sorted.serialized()).description.prefix(32))
    }

    func setting(_ name: String, to value: JSONValue?) -> JSONValue {
        guard var object else { return self }
        object[name] = value
        return .object(object)
    }

    func withID(_ id: String) -> JSONValue {
        guard var object else { return self }
        object.set("id", to: .string(id), after: "resourceType")
        return .object(object)
    }
}
