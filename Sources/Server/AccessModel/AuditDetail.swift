import Primitives

/// The `detail` of an entry about FHIR resources: words of `NAME=VALUE`, then free text (docs/formats/access.md).
///
/// A value is percent-encoded, so that a caller's text cannot pass for another field.
package struct AuditDetail: Hashable, Sendable {
    package enum Field: String, CaseIterable, Sendable {
        case client, fhirUser, name, role, organisation
        /// From headers, which nobody has verified.
        case statedRole, statedOrganisation
        /// The caller is this patient, by id or NHS number.
        case asPatient
        /// Rules of the record policy, separated by commas.
        case overrides
        /// The stated reason.
        case emergency
        /// Of the archived write that the actor has replayed.
        case author
        /// The stated reason for overriding a comparison of people.
        case reason

        /// In the stored form. Comparing or hashing fields themselves would use their names.
        fileprivate var position: UInt8 {
            switch self {
            case .client: 0
            case .fhirUser: 1
            case .name: 2
            case .role: 3
            case .organisation: 4
            case .statedRole: 5
            case .statedOrganisation: 6
            case .asPatient: 7
            case .overrides: 8
            case .emergency: 9
            case .author: 10
            case .reason: 11
            }
        }
    }

    private struct Word: Hashable {
        var field: Field
        var value: String
    }

    /// Longer values are cut. With all fields, the text still fits in an entry.
    private static let valueBytesMax = 256
    private static let omissionLabel = "patients may be missing: "

    /// In the order of their fields.
    private var words: [Word] = []
    /// Why the entry may concern patients that it does not name.
    package var omission: String?

    package init(omission: String? = nil) { self.omission = omission }

    /// Empty for an entry whose detail has another form.
    package init(of entry: AuditEntry) {
        guard entry.isAboutResources else { return }
        var rest = Bytes(entry.detail.utf8)[...]
        while let equals = rest.prefix(while: { $0 != 0x20 }).firstIndex(of: UInt8(ascii: "=")) {
            let value = rest[(equals + 1)...].prefix { $0 != 0x20 }
            if let field = Field(rawValue: String(decoding: rest[..<equals], as: UTF8.self)) {
                self[field] = Self.decoded(value)
            }
            rest = rest[value.endIndex...].dropFirst()
        }
        if rest.starts(with: Self.omissionLabel.utf8) {
            omission = String(
                decoding: rest.dropFirst(Self.omissionLabel.utf8.count), as: UTF8.self)
        }
    }

    /// An empty value counts as none.
    package subscript(field: Field) -> String? {
        get { words.first { $0.field.position == field.position }?.value }
        set {
            let index: Int = words.firstIndex { $0.field.position >= field.position } ?? words.count
            if index < words.count, words[index].field.position == field.position {
                words.remove(at: index)
            }
            if let newValue, !newValue.isEmpty {
                words.insert(Word(field: field, value: newValue), at: index)
            }
        }
    }

    package var person: String? { self[.name] ?? self[.fhirUser] }
    package var role: String? { combined(.role, .statedRole) }
    package var organisation: String? { combined(.organisation, .statedOrganisation) }
    package var overrides: [String] {
        self[.overrides]?.split(separator: ",").map(String.init) ?? []
    }

    /// The stored form.
    package var text: String { text(Self.encoded) }
    /// For a terminal: values are quoted instead of percent-encoded.
    package var displayed: String {
        text { Self.encoded($0) == $0 && !$0.utf8.contains(0x22) ? $0 : $0.debugDescription }
    }

    private func text(_ word: (String) -> String) -> String {
        if words.isEmpty, omission == nil { return "" }
        var writer = ByteWriter(reserving: 128)
        for each in words {
            if writer.count > 0 { writer.write(UInt8(ascii: " ")) }
            writer.writeText(each.field.rawValue)
            writer.write(UInt8(ascii: "="))
            writer.writeText(word(each.value))
        }
        if let omission {
            writer.writeText((words.isEmpty ? "" : " ") + Self.omissionLabel + omission)
        }
        return String(decoding: writer.bytes, as: UTF8.self)
    }

    private func combined(_ verified: Field, _ stated: Field) -> String? {
        guard let claim = self[stated], claim != self[verified] else { return self[verified] }
        return (self[verified].map { $0 + ", " } ?? "") + "unverified: " + claim
    }

    private static func encoded(_ text: String) -> String {
        func isPlain(_ byte: UInt8) -> Bool { 0x21...0x7E ~= byte && byte != UInt8(ascii: "%") }
        if text.withUTF8Bytes({ $0.count <= valueBytesMax && $0.allSatisfy(isPlain) }) {
            return text
        }
        var word = Bytes()
        for byte in text.utf8.prefix(valueBytesMax) {
            if isPlain(byte) {
                word.append(byte)
            } else {
                word += "%\(Hex.encode([byte]))".utf8
            }
        }
        return String(decoding: word, as: UTF8.self)
    }

    private static func decoded(_ word: ArraySlice<UInt8>) -> String {
        var (rest, bytes) = (word, Bytes())
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%"),
                let escaped = Hex.decode(String(decoding: rest.prefix(2), as: UTF8.self))
            {
                bytes += escaped
                rest = rest.dropFirst(2)
            } else {
                bytes.append(byte)
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
