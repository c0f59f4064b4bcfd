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
            self = .unrestricted
            for label in patient["meta"]?["security"]?.array ?? [] {
                switch label["code"]?.string {
                case "R": self = max(self, .restricted)
                case "V": self = max(self, .veryRestricted)
                case "REDACTED": self = .invalidated
                default: break
                }
            }
        }
    }

    /// The URL of an extension of a Patient whose `valueCode` is a gender that an update replaced.
    package static let formerGender = "urn:spine:pds:former-gender"

    package struct Name: Sendable {
        package var family: Bytes
        package var given: [Bytes]
        package var isUsual: Bool
        /// The time from which it is a former name, in microseconds since 1970.
        package var currentUntil: Int64
    }

    /// A postcode, a telephone number or an email address.
    package struct Detail: Sendable {
        package var value: Bytes
        /// The time from which it is a former value, in microseconds since 1970.
        package var currentUntil: Int64
    }

    package var confidentiality: Confidentiality
    package var names: [Name]
    package var gender: String?
    package var formerGenders: [String]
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
        formerGenders = (patient["extension"]?.array ?? []).compactMap {
            $0["url"]?.string == Self.formerGender ? $0["valueCode"]?.string : nil
        }
        birth = patient["birthDate"]?.string.flatMap(Self.day)
        death = patient["deceasedDateTime"]?.string.flatMap(Self.day)
        names = Self.names(of: patient)
        // An invalidated record still leads to its successor, but it may have been restricted before.
        guard confidentiality == .unrestricted else { return }
        for address in patient["address"]?.array ?? [] {
            guard let postcode = address["postalCode"]?.string else { continue }
            postcodes.append(Self.detail(postcode, of: address))
        }
        for point in patient["telecom"]?.array ?? [] {
            guard let value = point["value"]?.string else { continue }
            let detail = Self.detail(value, of: point)
            if point.has("system", equalTo: "phone") { phones.append(detail) }
            if point.has("system", equalTo: "email") { emails.append(detail) }
        }
        practices = (patient["generalPractitioner"]?.array ?? []).compactMap {
            $0["identifier"]?["value"]?.string.map(Self.code)
        }
    }

    /// It may lack the details that do not affect the trace's score, which saves parsing them.
    package init(_ patient: Resource, comparedBy trace: Trace) {
        let members: JSONObject = patient.members { stored in
            var names: [String] = ["name", "birthDate"]
            if stored["meta"]?.mayHaveRestriction == true { names.append("meta") }
            if let gender = trace.gender {
                names.append("gender")
                if stored["gender"]?.isString(gender) != true { names.append("extension") }
            }
            if trace.death != nil { names.append("deceasedDateTime") }
            if trace.postcode != nil { names.append("address") }
            if trace.phone != nil || trace.email != nil { names.append("telecom") }
            if trace.practice != nil { names.append("generalPractitioner") }
            return stored.parsed(members: names)
        }
        self.init(members)
    }

    static func names(of patient: JSONObject) -> [Name] {
        var names: [Name] = []
        let listed = patient["name"]?.array ?? []
        let usual = usualName(among: listed)
        // Differs if the usual name has an end and, say, the official name has none.
        let lasting =
            listed.allSatisfy { end(of: $0) == .max }
            ? usual : usualName(among: listed.map { end(of: $0) == .max ? $0 : .null })
        for (index, name) in listed.enumerated() where !name.has("use", equalTo: "anonymous") {
            let isUsual = index == usual || index == lasting
            let isInUse = isUsual || ["usual", "temp", "nickname"].contains(name["use"])
            names.append(
                Name(
                    family: Self.name(name["family"]?.string ?? ""),
                    given: (name["given"]?.array ?? []).compactMap(\.string).map(Self.name),
                    isUsual: isUsual, currentUntil: isInUse ? end(of: name) : .min))
        }
        return names
    }

    /// The index of the usual name, or else of the official one, or else of one without a use.
    /// Among names with the same use, it is the first of those that end last.
    package static func usualName(among names: [JSONValue]) -> Int? {
        var best: (index: Int, rank: Int)?
        for index in names.indices {
            guard let name = names[index].object, name.index(of: "family") != nil else { continue }
            let rank: Int
            if name.has("use", equalTo: "usual") {
                rank = 0
            } else if name.has("use", equalTo: "official") {
                rank = 1
            } else if name.index(of: "use") == nil {
                rank = 2
            } else {
                continue
            }
            if let best,
                best.rank < rank
                    || best.rank == rank && end(of: names[best.index]) >= end(of: names[index])
            {
                continue
            }
            best = (index, rank)
        }
        return best?.index
    }

    /// The first microsecond after the `period` of a name, address or telecom; `.max` if it has no end.
    package static func end(of item: JSONValue) -> Int64 {
        item["period"]?["end"]?.string.flatMap { DateInterval($0) }?.upper ?? .max
    }

    private static func detail(_ text: String, of item: JSONValue) -> Detail {
        Detail(
            value: code(text), currentUntil: item.has("use", equalTo: "old") ? .min : end(of: item))
    }

    /// Without case and accents, and with one kind of apostrophe.
    package static func name(_ text: String) -> Bytes {
        var folded: Bytes = StringFolding.fold(text)
        folded.removeAll { $0 == 0 }
        return folded.allSatisfy { $0 < 0x80 } ? folded : folded.replacing("’".utf8, with: "'".utf8)
    }

    /// Without case and spaces.
    package static func code(_ text: String) -> Bytes {
        // `lowercased` looks up Unicode properties, which ASCII does not need.
        var code = Bytes((text.containsByte { $0 >= 0x80 } ? text.lowercased() : text).utf8)
        code.removeAll { $0 <= 0x20 }
        for at in code.indices where code[at] &- UInt8(ascii: "A") < 26 { code[at] |= 0x20 }
        return code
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

extension CompactJSON.Value {
    /// Of a `meta`. Nearly every record has only the label `U`, which is the same as none.
    var mayHaveRestriction: Bool { containsMember(named: "code") { !$0.isString("U") } }
}
