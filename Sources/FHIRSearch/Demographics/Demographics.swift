import FHIRCore
import JSON
import Primitives

/// The details by which a Patient is traced, normalised for comparison.
package struct Demographics: Sendable {
    /// From `meta.security`, in ascending order of strictness.
    package enum Confidentiality: Comparable, Sendable {
        case unrestricted, restricted, veryRestricted, invalidated

        /// The strictest label counts, under any system, so that a mistyped system does not disclose a record.
        package init(_ patient: JSONObject) {
            self =
                (patient["meta"]?["security"]?.array ?? []).map { label -> Confidentiality in
                    switch label["code"]?.string {
                    case "R": .restricted
                    case "V": .veryRestricted
                    case "REDACTED": .invalidated
                    default: .unrestricted
                    }
                }.max() ?? .unrestricted
        }
    }

    package struct Name: Sendable {
        package var family: Bytes
        package var given: [Bytes]
        package var isCurrent: Bool
    }

    /// A postcode, a telephone number or an email address.
    package struct Detail: Sendable {
        package var value: Bytes
        package var isCurrent: Bool
    }

    package var confidentiality: Confidentiality
    package var names: [Name] = []
    package var gender: String?
    /// Days since 1970. A partial date counts as its first day.
    package var birth: Int?
    package var death: Int?
    /// These are empty unless the patient is unrestricted, so no search can match them.
    package var postcodes: [Detail] = []
    package var phones: [Detail] = []
    package var emails: [Detail] = []
    package var practices: [Bytes] = []

    package init(_ patient: JSONObject) {
        confidentiality = Confidentiality(patient)
        gender = patient["gender"]?.string
        birth = patient["birthDate"]?.string.flatMap(Self.day)
        death = patient["deceasedDateTime"]?.string.flatMap(Self.day)
        let listed = patient["name"]?.array ?? []
        let usual = Self.usualName(among: listed)
        for (index, name) in listed.enumerated() where name["use"] != "anonymous" {
            names.append(
                Name(
                    family: Self.name(name["family"]?.string ?? ""),
                    given: (name["given"]?.array ?? []).compactMap(\.string).map(Self.name),
                    isCurrent: index == usual
                        || ["usual", "temp", "nickname"].contains(name["use"])
                ))
        }
        // An invalidated record still leads to its successor, but it may have been restricted before.
        guard confidentiality == .unrestricted else { return }
        for address in patient["address"]?.array ?? [] {
            guard let postcode = address["postalCode"]?.string else { continue }
            postcodes.append(Detail(value: Self.code(postcode), isCurrent: address["use"] != "old"))
        }
        for point in patient["telecom"]?.array ?? [] {
            guard let value = point["value"]?.string else { continue }
            let detail = Detail(value: Self.code(value), isCurrent: point["use"] != "old")
            if point["system"] == "phone" { phones.append(detail) }
            if point["system"] == "email" { emails.append(detail) }
        }
        practices = (patient["generalPractitioner"]?.array ?? []).compactMap {
            $0["identifier"]?["value"]?.string.map(Self.code)
        }
    }

    /// The index of the usual name, or else of the official one, or else of one without a use.
    package static func usualName(among names: [JSONValue]) -> Int? {
        for use: JSONValue? in ["usual", "official", nil] {
            if let index = names.firstIndex(where: { $0["use"] == use && $0["family"] != nil }) {
                return index
            }
        }
        return nil
    }

    /// Without case and accents, and with one kind of apostrophe.
    package static func name(_ text: String) -> Bytes {
        let folded = StringFolding.fold(text).filter { $0 != 0 }
        return folded.allSatisfy { $0 < 0x80 } ? folded : folded.replacing("’".utf8, with: "'".utf8)
    }

    /// Without case and spaces.
    package static func code(_ text: String) -> Bytes {
        Bytes(text.lowercased().utf8.filter { $0 > 0x20 })
    }

    /// The first UTC day of a date or a time, in days since 1970.
    package static func day(_ text: String) -> Int? {
        DateInterval(text).map {
            let (days, rest) = $0.lower.quotientAndRemainder(
                dividingBy: Calendar.microsecondsPerDay)
            return Int(rest < 0 ? days - 1 : days)
        }
    }
}
