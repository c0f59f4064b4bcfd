/// The record key of a resource: `Type/id`.
package struct ResourceKey: Hashable, Sendable {
    package var type: String
    package var id: String

    /// nil unless the key is an R4 resource type, a slash and a valid id.
    package init?(_ key: [UInt8]) {
        guard let slash = key.prefix(Self.typeBytesMax + 1).firstIndex(of: UInt8(ascii: "/")),
            key.count - slash - 1 <= ResourceID.charactersMax,
            // String equality is canonical equivalence: U+212A KELVIN SIGN would equal "K".
            key.allSatisfy({ $0 < 0x80 })
        else { return nil }
        type = String(decoding: key[..<slash], as: UTF8.self)
        id = String(decoding: key[(slash + 1)...], as: UTF8.self)
        guard ResourceType.exists(type), ResourceID.isValid(id) else { return nil }
    }

    private static let typeBytesMax = ResourceType.all.map(\.utf8.count).max() ?? 0
}
