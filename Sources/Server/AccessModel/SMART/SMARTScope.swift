/// The letters of a scope's suffix `.cruds`.
package struct SMARTPermissions: OptionSet, Hashable, Sendable, CustomStringConvertible {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    package static let create = Self(rawValue: 1)
    package static let read = Self(rawValue: 2)
    package static let update = Self(rawValue: 4)
    package static let delete = Self(rawValue: 8)
    package static let search = Self(rawValue: 16)
    package static let all = Self(rawValue: 31)

    private static let letters = Array("cruds".utf8)

    /// Takes the letters in the order `cruds`, or a suffix of SMART 1.
    fileprivate init?(suffix: ArraySlice<UInt8>) {
        switch String(decoding: suffix, as: UTF8.self) {
        case "read": self = [.read, .search]
        case "write": self = [.create, .update, .delete]
        case "*": self = .all
        default:
            var rest = suffix
            var bits: UInt8 = 0
            for (bit, letter) in Self.letters.enumerated() where rest.first == letter {
                bits |= 1 << UInt8(bit)
                rest.removeFirst()
            }
            guard rest.isEmpty, bits != 0 else { return nil }
            self.init(rawValue: bits)
        }
    }

    /// The single permissions in the set.
    package var each: [Self] {
        [Self.create, .read, .update, .delete, .search].filter { contains($0) }
    }

    package var description: String {
        String(
            decoding: each.map { Self.letters[$0.rawValue.trailingZeroBitCount] }, as: UTF8.self)
    }
}

/// A resource scope of SMART App Launch 2 ("Scopes and Launch Context"), such as
/// `patient/Observation.rs?category=laboratory`.
package struct SMARTScope: Hashable, Sendable, CustomStringConvertible {
    package enum Context: String, CaseIterable, Sendable { case patient, user, system }

    /// One `name=value`, still percent-encoded.
    package struct Filter: Hashable, Sendable {
        package let name: String
        package let value: String
    }

    /// A longer text is not a scope.
    package static let bytesMax = 1_024

    package let context: Context
    /// nil for `*`.
    package private(set) var type: String?
    package private(set) var permissions: SMARTPermissions
    /// A resource must match all of them.
    package private(set) var filters: [Filter]

    init(everyType permissions: SMARTPermissions) {
        context = .system
        type = nil
        self.permissions = permissions
        filters = []
    }

    /// nil for other scopes, such as `openid`, and for a scope with any malformed part.
    package init?(_ text: some StringProtocol) {
        let bytes = Array(text.utf8)
        guard bytes.count <= Self.bytesMax, bytes.allSatisfy({ (0x21...0x7E).contains($0) })
        else { return nil }
        let (head, query) = Self.split(bytes[...], at: "?")
        guard case (let prefix, let resource?) = Self.split(head, at: "/"),
            case (let name, let suffix?) = Self.split(resource, at: "."),
            let context = Context(rawValue: Self.string(prefix)),
            let permissions = SMARTPermissions(suffix: suffix),
            name == [UInt8(ascii: "*")] || Self.isTypeName(name)
        else { return nil }
        var filters: [Filter] = []
        let items = query?.split(separator: UInt8(ascii: "&"), omittingEmptySubsequences: false)
        for item in items ?? [] {
            guard case (let name, let value?) = Self.split(item, at: "="), !name.isEmpty,
                !value.isEmpty
            else { return nil }
            filters.append(Filter(name: Self.string(name), value: Self.string(value)))
        }
        self.context = context
        type = Self.isTypeName(name) ? Self.string(name) : nil
        self.permissions = permissions
        self.filters = filters
    }

    /// In the syntax of SMART 2.
    package var description: String {
        let query = filters.map { "\($0.name)=\($0.value)" }.joined(separator: "&")
        return "\(context.rawValue)/\(type ?? "*").\(permissions)"
            + (filters.isEmpty ? "" : "?" + query)
    }

    /// Whether the scope is limited neither to a patient nor by filters.
    package var coversWholeType: Bool { context != .patient && filters.isEmpty }

    /// What both scopes allow. A `patient/` limit admits only `patient/` scopes.
    func narrowed(to limit: SMARTScope) -> SMARTScope? {
        guard context == .patient || limit.context != .patient,
            type == nil || limit.type == nil || type == limit.type,
            !permissions.isDisjoint(with: limit.permissions)
        else { return nil }
        var common = self
        common.type = type ?? limit.type
        common.permissions.formIntersection(limit.permissions)
        common.filters += limit.filters.filter { !filters.contains($0) }
        return common
    }

    private static func isTypeName(_ name: ArraySlice<UInt8>) -> Bool {
        name.first.map { (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains($0) } == true
            && name.allSatisfy { (UInt8(ascii: "a")...UInt8(ascii: "z")).contains($0 | 0x20) }
    }

    private static func split(_ bytes: ArraySlice<UInt8>, at separator: Unicode.Scalar) -> (
        ArraySlice<UInt8>, ArraySlice<UInt8>?
    ) {
        guard let index = bytes.firstIndex(of: UInt8(ascii: separator)) else { return (bytes, nil) }
        return (bytes[..<index], bytes[(index + 1)...])
    }

    private static func string(_ bytes: ArraySlice<UInt8>) -> String {
        String(decoding: bytes, as: UTF8.self)
    }
}
