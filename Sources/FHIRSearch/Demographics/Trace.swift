import Primitives

/// A search for a patient by demographic details. Its texts are normalised as in `Demographics`.
///
/// `score(of:)` defines the matches; the index only says where to look.
package struct Trace: Sendable {
    /// A trace that is not fuzzy needs one, with any wildcard after its second byte. A fuzzy one needs either name.
    package var family: Bytes?
    package var given: [Bytes] = []
    package var gender: String?
    /// Days since 1970.
    package var birth: ClosedRange<Int>
    package var death: ClosedRange<Int>?
    package var postcode: Bytes?
    package var practice: Bytes?
    package var phone: Bytes?
    package var email: Bytes?
    package var isFuzzy = false
    /// Match former names, postcodes, telephone numbers and email addresses too.
    package var includesHistory = false

    /// The days from the year 1 to the year 9999.
    package static let allDays = -719_162...2_932_896

    package init(birth: ClosedRange<Int>) { self.birth = birth }

    /// Whether a match would reveal where the patient lives or how to reach them.
    package var usesLocation: Bool {
        postcode != nil || practice != nil || phone != nil || email != nil
    }

    // The factors by which a match counts for less.
    private static let wildcardFactor = 0.8
    private static let formerFactor = 0.9
    private static let transposedFactor = 0.9

    /// 1 for an exact match, less for a partial one, and nil for none. It is the weighted mean of the details' scores.
    package func score(of patient: Demographics) -> Double? {
        guard let born = patient.birth, birth.contains(born),
            gender == nil || gender == patient.gender,
            patient.confidentiality == .unrestricted || !usesLocation,
            let name = patient.names.compactMap(score(of:)).max()
        else { return nil }
        var parts: [(score: Double, weight: Double)] = [(name, 5), (1, 2)]
        let details = [
            (postcode, patient.postcodes), (phone, patient.phones), (email, patient.emails),
        ]
        for (index, (wanted, stored)) in details.enumerated() {
            guard let wanted else { continue }
            let scores = stored.compactMap { detail in
                Self.literalScore(wanted, detail.value, allowsWildcards: index == 0)
                    .flatMap { aged($0, isCurrent: detail.isCurrent) }
            }
            guard let best = scores.max() else { return nil }
            parts.append((best, 1))
        }
        let hasDeath = death.map { days in patient.death.map(days.contains) ?? false }
        for agrees in [hasDeath, practice.map(patient.practices.contains)].compactMap({ $0 }) {
            guard agrees || isFuzzy else { return nil }
            parts.append((agrees ? 1 : 0, 1))
        }
        return parts.reduce(0) { $0 + $1.score * $1.weight } / parts.reduce(0) { $0 + $1.weight }
    }

    /// The score of the family name and the first given name, which are all that an index term holds.
    func score(family stored: Bytes, given first: Bytes) -> Double? {
        guard isFuzzy else {
            return mean(family: stored, given: first) { Self.literalScore($0, $1) }
        }
        let straight = mean(family: stored, given: first, by: NameLikeness.score)
        let transposed = mean(family: first, given: stored, by: NameLikeness.score)
        return [straight, transposed.map { $0 * Self.transposedFactor }].compactMap { $0 }.max()
    }

    /// A fuzzy match has one of these in its family name or first given name.
    var sounds: Set<Bytes> {
        Set([family, given.first].compactMap { $0 }.flatMap(NameLikeness.sounds))
    }

    private func score(of name: Demographics.Name) -> Double? {
        guard var score = score(family: name.family, given: name.given.first ?? []),
            !isFuzzy || !sounds.isDisjoint(with: name.sounds)
        else { return nil }
        for (index, wanted) in given.enumerated().dropFirst() {
            let middle =
                isFuzzy
                ? name.given.dropFirst().compactMap { NameLikeness.score(wanted, $0) }.max() ?? 0
                : name.given.dropFirst(index).first.flatMap { Self.literalScore(wanted, $0) }
            guard let middle else { return nil }
            score *= 0.9 + 0.1 * middle
        }
        return aged(score, isCurrent: name.isCurrent)
    }

    private func mean(family stored: Bytes, given first: Bytes, by test: (Bytes, Bytes) -> Double?)
        -> Double?
    {
        var (sum, count) = (0.0, 0.0)
        for (wanted, found) in [(family, stored), (given.first, first)] {
            guard let wanted else { continue }
            guard let score = test(wanted, found) else { return nil }
            (sum, count) = (sum + score, count + 1)
        }
        return count > 0 ? sum / count : nil
    }

    private func aged(_ score: Double, isCurrent: Bool) -> Double? {
        isCurrent ? score : isFuzzy || includesHistory ? score * Self.formerFactor : nil
    }

    private static func literalScore(_ wanted: Bytes, _ stored: Bytes, allowsWildcards: Bool = true)
        -> Double?
    {
        guard allowsWildcards, wanted.contains(NameLikeness.wildcard) else {
            return wanted == stored ? 1 : nil
        }
        return NameLikeness.fits(stored, pattern: wanted) ? wildcardFactor : nil
    }
}

extension Demographics.Name {
    var sounds: Set<Bytes> {
        Set(NameLikeness.sounds(family) + NameLikeness.sounds(given.first ?? []))
    }
}
