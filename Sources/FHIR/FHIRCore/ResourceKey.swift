/// The record key of a resource: `Type/id`.
package struct ResourceKey: Hashable, Sendable {
    package var type: String
    package var id: String

    /// nil unless the key is an R4 resource type, a slash and a valid id.
    package init?(_ key: [UInt8]) {
        let parts: (String, String)? = key.withUnsafeBufferPointer { key in
            guard let slash = key.prefix(Self.typeBytesMax + 1).firstIndex(of: UInt8(ascii: "/")),
                key.count - slash - 1 <= ResourceID.charactersMax,
                // String equality is canonical equivalence: U+212A KELVIN SIGN would equal "K".
                key.allSatisfy({ $0 < 0x80 })
            else { return nil }
            return (
                String(decoding: UnsafeBufferPointer(rebasing: key[..<slash]), as: UTF8.self),
                String(decoding: UnsafeBufferPointer(rebasing: key[(slash + 1)...]), as: UTF8.self)
            )
        }
        guard let parts else { return nil }
        (type, id) = parts
        guard ResourceType.exists(type), ResourceID.isValid(id) else { return nil }
    }

    private static let typeBytesMax = ResourceType.all.map(\.utf8.count).max() ?? 0
}
