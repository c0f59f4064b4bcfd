import Primitives

/// A practice or dispenser in the directory (docs/reference/ods.md).
package struct Organisation: Equatable, Sendable {
    /// The ODS file that lists it.
    package enum Kind: String, CaseIterable, Sendable {
        case practice = "epraccur"
        case dispenser = "edispensary"
    }

    /// In the order of a stored row. Dates are `YYYY-MM-DD`, and a missing value is empty.
    enum Field: Int, CaseIterable {
        case code, name, status, opened, closed, roles
        case line1, line2, line3, line4, line5, city, county, postcode, country, phone
        case geography, parent, joined, left, provider
        /// An import sets these when another field changes.
        case version, updated
    }

    enum Status: String { case active, closed, dormant, proposed }

    let kind: Kind
    /// They have no control characters.
    private var fields = [String](repeating: "", count: Field.allCases.count)

    init(_ kind: Kind) { self.kind = kind }

    init?(_ kind: Kind, stored row: ArraySlice<UInt8>) {
        self.kind = kind
        fields = row.split(separator: 0x09, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard fields.count == Field.allCases.count, status != nil else { return nil }
    }

    var stored: Bytes { Bytes(fields.joined(separator: "\t").utf8) + [0x0A] }

    subscript(field: Field) -> String {
        get { fields[field.rawValue] }
        set { fields[field.rawValue] = newValue }
    }

    package var code: String { self[.code] }
    package var name: String { self[.name] }
    var status: Status? { Status(rawValue: self[.status]) }
    var roles: [String] { self[.roles].split(separator: "|").map(String.init) }
    var lastChangeDate: String { String(self[.updated].prefix(10)) }
    var lines: [String] {
        fields[Field.line1.rawValue...Field.line5.rawValue].filter { !$0.isEmpty }
    }

    /// It is still open on its close date.
    func isClosed(on day: String) -> Bool { status == .closed && self[.closed] < day }

    func isActive(on day: String) -> Bool { status != .proposed && !isClosed(on: day) }

    var affiliations: [Affiliation] {
        Affiliation.fields.filter { !self[$0].isEmpty }.map { Affiliation(source: self, field: $0) }
    }
}

/// A relationship of an organisation. Its target is usually not in the directory.
struct Affiliation: Sendable {
    fileprivate static let fields: [Organisation.Field] = [.parent, .geography, .provider]

    let source: Organisation
    let field: Organisation.Field

    /// The files lack ODS's own numbers.
    var id: String { "\(source.code)-\(relationship.code)-\(target)" }
    var target: String { source[field] }
    var start: String { field == .parent ? source[.joined] : "" }
    var end: String { field == .parent ? source[.left] : "" }

    var relationship: (code: String, display: String) {
        switch (field, source.kind) {
        case (.geography, _): ("RE5", "IS LOCATED IN THE GEOGRAPHY OF")
        case (.parent, .practice): ("RE4", "IS COMMISSIONED BY")
        default: ("RE6", "IS OPERATED BY")
        }
    }

    func isActive(on day: String) -> Bool {
        source.isActive(on: day) && (end.isEmpty || end >= day)
    }
}
