import Primitives
import RecordModel

/// What one request did with one FHIR resource, and whose that resource is.
package struct RecordUse: Hashable, Sendable {
    package enum Action: Character, CaseIterable, Sendable {
        case create = "C"
        case read = "R"
        case update = "U"
        case delete = "D"
        /// A write of which the kind or the outcome is not known.
        case write = "W"
        /// The request named the resource, and failed.
        case attempt = "A"

        package var name: String { "\(self)" }

        /// In the order of their letters, as they are stored.
        fileprivate static let sorted: [(bit: UInt8, letter: UInt8)] = allCases.sorted {
            $0.rawValue < $1.rawValue
        }.map { ($0.bit, $0.rawValue.asciiValue ?? 0) }

        fileprivate var bit: UInt8 {
            switch self {
            case .create: 1
            case .read: 2
            case .update: 4
            case .delete: 8
            case .write: 16
            case .attempt: 32
            }
        }
    }

    /// The patients of a resource about more people are not stored, which bounds an entry's size.
    package static let patientsMax = 4

    /// A set would cost every audited resource an allocation.
    fileprivate var actionBits: UInt8 = 0
    package var actions: Set<Action> {
        get { Set(Action.allCases.filter { actionBits & $0.bit != 0 }) }
        set { actionBits = newValue.reduce(0) { $0 | $1.bit } }
    }
    /// The lowest and the highest.
    package var versions: ClosedRange<Int64>?
    /// Ids and NHS numbers of the resource's subjects; empty if it has none, or if they are unknown.
    package var patients: Set<String> = []

    package init() {}

    package init(_ action: Action, version: Revision? = nil) {
        (actionBits, versions) = (action.bit, version.map { $0.rawValue...$0.rawValue })
    }

    package mutating func formUnion(_ other: RecordUse) {
        actionBits |= other.actionBits
        add(patients: other.patients)
        guard let more = other.versions else { return }
        let own = versions ?? more
        versions = min(own.lowerBound, more.lowerBound)...max(own.upperBound, more.upperBound)
    }

    package mutating func add(patients more: Set<String>) {
        if patients.isEmpty { patients = more } else { patients.formUnion(more) }
    }

    /// Such as `create+delete`.
    package var action: String {
        Action.allCases.filter(actions.contains).map(\.name).joined(separator: "+")
    }

    /// `7`, or `3-7` for several.
    package var version: String? {
        versions.map {
            $0.lowerBound == $0.upperBound
                ? $0.lowerBound.description : "\($0.lowerBound)-\($0.upperBound)"
        }
    }
}

/// The uses are stored as the first word of the detail.
extension AuditEntry {
    private static let usesLabel = "records="

    /// For an entry without uses, as much as its operation and outcome show.
    package func use(of range: KeyRange) -> RecordUse {
        (range.end == .single ? uses[range.lower] : nil) ?? impliedUse
    }

    /// All of the entry's actions.
    package var combinedUse: RecordUse {
        keys.isEmpty ? impliedUse : keys.reduce(into: RecordUse()) { $0.formUnion(use(of: $1)) }
    }

    private var impliedUse: RecordUse {
        let status = Int(outcome) ?? 0
        if kind == .write, status == 504 || outcome == "unknown" { return RecordUse(.write) }
        if kind == .denied || status >= 400 || outcome == "refused" { return RecordUse(.attempt) }
        guard kind == .write else { return RecordUse(.read) }
        let action: RecordUse.Action =
            switch operation {
            case "FHIR/create": .create
            case "FHIR/update", "FHIR/patch", "KV/Put": status == 201 ? .create : .update
            case "FHIR/delete", "FHIR/$expunge", "KV/DeleteRange": .delete
            default: .write
            }
        let revision = outcome.hasPrefix("revision ") ? Int64(outcome.dropFirst(9)) : nil
        return RecordUse(action, version: revision.map { Revision($0) })
    }

    /// With a space at the end; empty if there are none.
    var encodedUses: Bytes {
        guard !uses.isEmpty, !keys.isEmpty, isAboutResources else { return [] }
        // Most entries have one patient.
        let positions: [String: Int]? =
            patients.count > 8 ? Dictionary(zip(patients, 0...)) { first, _ in first } : nil
        func position(of patient: String) -> Int? {
            guard let positions else { return patients.firstIndex(of: patient) }
            return positions[patient]
        }
        var writer = ByteWriter(reserving: 16 + 16 * keys.count)
        // `description` would make a string with generic code.
        func write(_ number: UInt64) {
            if number >= 10 { write(number / 10) }
            writer.write(UInt8(ascii: "0") + UInt8(number % 10))
        }
        func write(owner: Int) {
            writer.write(UInt8(ascii: ":"))
            write(UInt64(owner))
        }
        writer.writeText(Self.usesLabel)
        for (index, range) in keys.enumerated() {
            let use: RecordUse = use(of: range)
            for (bit, letter) in RecordUse.Action.sorted where use.actionBits & bit != 0 {
                writer.write(letter)
            }
            if let versions = use.versions, versions.lowerBound >= 0 {
                write(UInt64(versions.lowerBound))
                if versions.upperBound > versions.lowerBound {
                    writer.write(UInt8(ascii: "-"))
                    write(UInt64(versions.upperBound))
                }
            } else {
                writer.writeText(use.version ?? "")
            }
            if use.patients.count == 1 {
                if let owner = use.patients.first.flatMap(position) { write(owner: owner) }
            } else if use.patients.count <= RecordUse.patientsMax {
                for owner in use.patients.compactMap(position).sorted() { write(owner: owner) }
            }
            writer.write(UInt8(ascii: index + 1 < keys.count ? "," : " "))
        }
        return writer.bytes
    }

    /// A malformed word stays in the detail, where an auditor sees it.
    package mutating func takeUsesFromDetail() {
        guard detail.utf8.starts(with: Self.usesLabel.utf8), isAboutResources else { return }
        let text = Bytes(detail.utf8).dropFirst(Self.usesLabel.utf8.count)
        let word = text.prefix { $0 != 0x20 }
        let items = word.split(separator: UInt8(ascii: ","))
        let found: [RecordUse] = items.compactMap(decodedUse)
        guard items.count == keys.count, found.count == keys.count else { return }
        uses = Dictionary(zip(keys.map(\.lower), found)) { first, _ in first }
        detail = String(decoding: text.dropFirst(word.count + 1), as: UTF8.self)
    }

    private func decodedUse(_ item: ArraySlice<UInt8>) -> RecordUse? {
        func numbers(_ text: ArraySlice<UInt8>, _ separator: Unicode.Scalar) -> [Int64]? {
            let parts = text.split(separator: UInt8(ascii: separator))
            let found: [Int64] = parts.compactMap { Int64(String(decoding: $0, as: UTF8.self)) }
            return found.count == parts.count ? found : nil
        }
        var (use, rest) = (RecordUse(), item)
        while let byte = rest.first,
            let action = RecordUse.Action(rawValue: Character(Unicode.Scalar(byte)))
        {
            use.actionBits |= action.bit
            rest = rest.dropFirst()
        }
        let version = rest.prefix { $0 != UInt8(ascii: ":") }
        guard use.actionBits != 0, let bounds = numbers(version, "-"),
            let owners = numbers(rest[version.endIndex...], ":"),
            owners.allSatisfy({ patients.indices.contains(Int($0)) })
        else { return nil }
        if let lowest = bounds.min(), let highest = bounds.max() { use.versions = lowest...highest }
        use.patients = Set(owners.map { patients[Int($0)] })
        return use
    }
}
