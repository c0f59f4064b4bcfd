import FHIRSearch
import JSON

/// Decides whether a new patient already has a record.
///
/// A duplicate has the same birth date, no other gender, a similar family name, nearly the same first given name, and
/// a postcode in common. Given names must be closer than in a fuzzy search, because twins share everything else.
package struct DuplicateCheck: Sendable {
    private static let givenScoreMin = 0.8

    /// Finds the candidates.
    package private(set) var trace: Trace
    private let wanted: Demographics

    /// nil for a patient without a name or a birth date.
    package init?(_ patient: JSONValue) {
        wanted = Demographics(patient.object ?? JSONObject())
        guard let born = wanted.birth, let name = wanted.names.first else { return nil }
        trace = Trace(birth: born...born)
        (trace.family, trace.given, trace.isFuzzy) = (
            name.family, Array(name.given.prefix(1)), true
        )
    }

    /// A restricted patient has no postcodes here, so the outcome does not depend on where they live.
    package func isDuplicate(_ candidate: Demographics) -> Bool {
        let genders = Set([wanted.gender, candidate.gender].compactMap { $0 })
        guard genders != ["male", "female"] else { return false }
        let (own, other) = (wanted.postcodes.map(\.value), candidate.postcodes.map(\.value))
        guard own.isEmpty || other.isEmpty || own.contains(where: other.contains) else {
            return false
        }
        guard let given = trace.given.first else {
            return candidate.names.contains { $0.given.isEmpty }
        }
        return candidate.names.contains { name in
            [name.given.first ?? [], name.family].contains {
                NameLikeness.score(given, $0) ?? 0 >= Self.givenScoreMin
            }
        }
    }
}
