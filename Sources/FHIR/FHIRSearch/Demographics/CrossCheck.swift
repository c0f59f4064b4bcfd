import FHIRCore
import JSON
import Primitives

/// Verifies that a Patient in a message is the person whom the registry holds under its NHS number.
///
/// The rule is the NHS's (GP Connect, "Register a patient"): the date of birth is the same; or two of
/// its three parts are, with the first three characters of the family name and the first of the given name.
/// That passes anybody with the same birthday, so at most one of date, family name, given name and gender may differ too.
package enum CrossCheck: Sendable {
    case verified
    case mismatch
    /// Verified, but the registry records a birth order and no such given name. The published rule cannot tell twins apart.
    case possibleTwin

    /// The parts of a registered Patient that the check reads.
    package struct Details: Hashable, Sendable {
        package let birthDate: String?
        /// The JSON of `Patient.name`, followed by an element that has only the `gender`; empty if there is neither.
        /// In this form, a member of release 0.5.0 can send and receive it.
        package let names: Bytes
        package let hasBirthOrder: Bool

        package init(birthDate: String?, names: Bytes, hasBirthOrder: Bool) {
            (self.birthDate, self.names, self.hasBirthOrder) = (birthDate, names, hasBirthOrder)
        }

        init(_ patient: Resource) {
            var names: Bytes?
            let members: JSONObject = patient.members { stored in
                names = stored["name"].map { Bytes($0.bytes) }
                return stored.parsed(members: Self.scalars)
            }
            // In the NHS's data dictionary, 8 means "not applicable" and 9 "not known".
            var isSibling: Bool = members["multipleBirthBoolean"] == true
            if case .number(let order)? = members["multipleBirthInteger"] {
                isSibling = (1...7).contains(Int(order) ?? 0)
            }
            var list: Bytes = names ?? members["name"]?.serialized() ?? []
            if let gender = CrossCheck.gender(members["gender"]) {
                if list.count > 2 {
                    list[list.count - 1] = UInt8(ascii: ",")
                } else {
                    list = [UInt8(ascii: "[")]
                }
                let element: String = #"{"gender":"\#(gender)"}]"#
                list += element.utf8
            }
            self.init(
                birthDate: members["birthDate"]?.string, names: list, hasBirthOrder: isSibling)
        }

        private static let scalars = [
            "birthDate", "gender", "multipleBirthBoolean", "multipleBirthInteger",
        ]
    }

    /// A field that either side lacks is not compared.
    ///
    /// - Parameter records: all of the person's merged records. Any of their dates and names may match.
    package init(_ sent: JSONValue, _ records: [Details]) {
        let born: String? = sent["birthDate"]?.string
        let ours: [Name] = Name.all(in: sent["name"])
        let lists: [JSONValue?] = records.map { try? JSONParser.parse($0.names) }
        let theirs: [Name] = lists.flatMap(Name.all)
        func anyNames(_ agree: (Name, Name) -> Bool) -> Bool {
            ours.isEmpty || theirs.isEmpty
                || ours.contains { own in theirs.contains { agree(own, $0) } }
        }
        let dates: [(equal: Int, different: Int)] = records.compactMap { record in
            guard let born, let held = record.birthDate else { return nil }
            let pairs = Array(zip(Self.parts(of: born), Self.parts(of: held)))
            return (pairs.count { $0 == $1 }, pairs.count { $0 != $1 })
        }
        // A partial date that agrees is no exact match, so it needs the name too.
        let isExact: Bool = dates.contains { $0.equal == 3 }
        let isNear: Bool = dates.isEmpty || dates.contains { $0.equal == 2 || $0.different == 0 }
        let genders: [String] = lists.compactMap { Self.gender($0?.array?.last?["gender"]) }
        let isSameGender: Bool =
            genders.isEmpty || Self.gender(sent["gender"]).map(genders.contains) != false
        let isSameDate: Bool = dates.isEmpty || dates.contains { $0.different == 0 }
        let others: Int = [isSameDate, isSameGender].count { !$0 }
        guard isExact || isNear && anyNames({ $0.starts(like: $1) }), others < 2,
            anyNames({ others + $0.differences(from: $1) < 2 })
        else {
            self = .mismatch
            return
        }
        let isOther: Bool =
            records.contains { $0.hasBirthOrder } && !anyNames { $0.sharesGivenName(with: $1) }
        self = isOther ? .possibleTwin : .verified
    }

    /// `other` and `unknown` contradict nothing.
    private static func gender(_ value: JSONValue?) -> String? {
        value?.string.flatMap { $0 == "male" || $0 == "female" ? $0 : nil }
    }

    private static func parts(of date: String) -> [Substring] {
        date.prefix(10).split(separator: "-")
    }

    /// Without case and accents.
    private struct Name {
        /// They stand for the given name of a baby who has none yet.
        private static let placeholders: Set<String> = ["baby", "infant", "twin", "triplet"]
        /// Further names of a Patient, and words of a name, are not compared. That bounds the work.
        private static let countMax = 32

        /// The whole name without punctuation, and each of its words.
        let family: [String]
        /// Each word.
        let given: [String]

        static func all(in names: JSONValue?) -> [Name] {
            (names?.array ?? []).prefix(countMax).compactMap { name in
                let family: [String] = words(name["family"]?.string ?? "")
                let given: [String] = words(
                    (name["given"]?.array ?? []).compactMap(\.string).joined(separator: " "))
                guard !family.isEmpty || !given.isEmpty else { return nil }
                return Name(
                    family: family.count > 1 ? [family.joined()] + family : family,
                    given: given.contains(where: placeholders.contains) ? [] : given)
            }
        }

        private static func words(_ text: String) -> [String] {
            NamePunctuation.plain(Demographics.name(text)).filter { $0 != UInt8(ascii: "'") }
                .split { " -.".utf8.contains($0) }.prefix(countMax)
                .map { String(decoding: $0, as: UTF8.self) }
        }

        func starts(like other: Name) -> Bool {
            sharesFamilyName(with: other)
                && (given.isEmpty || other.given.isEmpty || given[0].first == other.given[0].first)
        }

        /// How many of the family name and the given name differ.
        func differences(from other: Name) -> Int {
            [sharesFamilyName(with: other), sharesGivenName(with: other)].count { !$0 }
        }

        private func sharesFamilyName(with other: Name) -> Bool {
            family.isEmpty || other.family.isEmpty
                || family.contains { own in other.family.contains { $0.prefix(3) == own.prefix(3) }
                }
        }

        /// One name's first word must be in the other, whole or shortened. Twins may share a middle name.
        func sharesGivenName(with other: Name) -> Bool {
            guard let own = given.first, let theirs = other.given.first else { return true }
            return given.contains(theirs) || other.given.contains(own) || own.hasPrefix(theirs)
                || theirs.hasPrefix(own)
        }
    }
}
