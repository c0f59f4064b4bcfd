import FHIRSearch
import JSON
import Primitives

/// Decides whether a new patient already has a record.
///
/// Twins share everything but their given names, and those can differ by one letter or in the
/// middle name only. All given names must therefore be equal: two records of one person can be
/// merged, but one record of two people cannot safely be split.
package struct DuplicateCheck: Sendable {
    /// Finds the candidates.
    package private(set) var trace: Trace
    private let wanted: Demographics
    private let name: Demographics.Name

    /// nil for a patient without a name or a birth date.
    package init?(_ patient: JSONValue) {
        let wanted = Demographics(patient.object ?? JSONObject())
        guard let born = wanted.birth, let name = wanted.names.first else { return nil }
        (self.wanted, self.name) = (wanted, name)
        trace = Trace(birth: born...born)
        (trace.family, trace.given, trace.isFuzzy) = (
            name.family, Array(name.given.prefix(1)), true
        )
    }

    /// False without a given name, because a duplicate could then be an unnamed twin.
    package var identifiesPerson: Bool { !NameLikeness.letters(of: name.given).isEmpty }

    /// - Parameters:
    ///   - candidate: a record that `trace` found. A restricted one has no postcodes, so the
    ///     outcome does not depend on where the patient lives.
    ///   - survivor: the record that has superseded it, or the candidate itself.
    package func isDuplicate(_ candidate: Demographics, survivor: Demographics) -> Bool {
        let genders = Set([wanted.gender, survivor.gender].compactMap { $0 })
        guard genders != ["male", "female"], hasSameGivenNames(survivor) else { return false }
        let (own, other) = (wanted.postcodes.map(\.value), candidate.postcodes.map(\.value))
        if own.isEmpty || other.isEmpty {
            let family = NameLikeness.letters(of: [name.family])
            return candidate.names.contains { NameLikeness.letters(of: [$0.family]) == family }
        }
        return own.contains(where: other.contains)
            && candidate.names.contains { NameLikeness.score(name.family, $0.family) != nil }
    }

    /// Only the usual name counts if there is one: a former name or an alias can be the other
    /// twin's, such as "Baby" or a name that was entered by mistake.
    private func hasSameGivenNames(_ patient: Demographics) -> Bool {
        let given = NameLikeness.letters(of: name.given)
        let usual = patient.names.filter(\.isUsual)
        return (usual.isEmpty ? patient.names : usual)
            .contains { NameLikeness.letters(of: $0.given) == given }
    }
}
