import Primitives

/// The keys under `$exceptions/` (docs/formats/fhir-records.md, "Exceptions").
package enum ExceptionKey {
    package static let prefix = Bytes("$exceptions/".utf8)
    package static let records: Bytes = prefix + "of/".utf8
    package static let lists: Bytes = prefix + "list/".utf8
    package static let timers: Bytes = prefix + "due/".utf8
    package static let unsent: Bytes = prefix + "unsent/".utf8
    package static let events: Bytes = prefix + "events".utf8
    package static let progress: Bytes = prefix + "progress".utf8
    package static let sweepRequest: Bytes = prefix + "sweep".utf8

    /// Stands for an organisation whose list has every exception.
    package static let everybody = "*"

    /// An entry's place in a list.
    package struct Row: Sendable {
        package let kind: PrescriptionException.Kind
        package let id: PrescriptionID
        package let issue: Int

        package init?(_ key: Bytes) {
            let parts: [String] = ExceptionKey.parts(of: key).suffix(3)
            guard parts.count == 3, let id = PrescriptionID(parts[1]), let issue = Int(parts[2]),
                let kind = PrescriptionException.Kind.allCases.first(where: { $0.rank == parts[0] })
            else { return nil }
            (self.kind, self.id, self.issue) = (kind, id, issue)
        }
    }

    package static func record(_ id: PrescriptionID) -> Bytes { records + id.text.utf8 }

    /// - Parameter isAcknowledged: nil for both parts of the list.
    package static func list(of organisation: String, isAcknowledged: Bool?) -> Bytes {
        lists + "\(organisation)/\(isAcknowledged.map { $0 ? "1/" : "0/" } ?? "")".utf8
    }

    /// What follows a list's prefix in the keys of one kind.
    package static func part(for kind: PrescriptionException.Kind) -> Bytes {
        Bytes("\(kind.rank)/".utf8)
    }

    /// - Parameter time: in milliseconds.
    package static func timer(_ id: PrescriptionID, at time: Int64) -> Bytes {
        let digits = String(max(0, time))
        return timers
            + "\(String(repeating: "0", count: max(0, 15 - digits.count)))\(digits)/\(id.text)".utf8
    }

    package static func time(ofTimer key: Bytes) -> Int64? {
        parts(of: key).dropFirst(2).first.flatMap { Int64($0) }
    }

    /// The prescription of a record, a row or a timer.
    package static func id(in key: Bytes) -> PrescriptionID? {
        parts(of: key).lazy.compactMap(PrescriptionID.init).first
    }

    private static func parts(of key: Bytes) -> [String] {
        key.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
    }
}

extension PrescriptionException.Kind {
    /// It is stored, and orders a list.
    fileprivate var rank: String {
        switch self {
        case .possibleDoubleSupply: "1"
        case .cancelledWhileHeld: "2"
        case .suspendedWhileHeld: "3"
        case .stranded: "4"
        case .heldByClosedPharmacy: "5"
        case .uncollected: "6"
        case .notNominated: "7"
        case .irregularSupply: "8"
        case .patientConfirmed: "9"
        }
    }
}
