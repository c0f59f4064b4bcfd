import Primitives

/// A search for a patient by demographic details. Its texts are normalised as in `Demographics`.
///
/// `score(of:at:)` defines the matches; the index only says where to look.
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
    /// Match former names, genders, postcodes, telephone numbers and email addresses too.
    package var includesHistory = false
    /// In a fuzzy trace, a given name also matches its initial, on either side.
    var acceptsInitials = false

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
    private static let middleNameFactor = 0.8
    private static let initialFactor = 0.7

    /// 1 for an exact match, less for a partial one, and nil for none. It is the weighted mean of the details' scores.
    ///
    /// - Parameter now: microseconds since 1970. A value whose period has ended by then is a former one.
    package func score(of patient: Demographics, at now: Int64) -> Double? {
        guard let born = patient.birth, birth.contains(born),
            patient.confidentiality == .unrestricted || !usesLocation,
            var name = patient.names.compactMap({ score(of: $0, at: now) }).max()
        else { return nil }
        if let gender, gender != patient.gender {
            guard patient.formerGenders.contains(gender), let lower = aged(name, isCurrent: false)
            else { return nil }
            name = lower
        }
        var (sum, weight): (Double, Double) = (name * 5 + 2, 7)
        func add(_ wanted: Bytes?, _ stored: [Demographics.Detail], allowsWildcards: Bool) -> Bool {
            guard let wanted else { return true }
            let scores = stored.compactMap { detail in
                Self.literalScore(wanted, detail.value, allowsWildcards: allowsWildcards)
                    .flatMap { aged($0, isCurrent: now < detail.currentUntil) }
            }
            guard let best = scores.max() else { return false }
            (sum, weight) = (sum + best, weight + 1)
            return true
        }
        func add(agrees: Bool?) -> Bool {
            guard let agrees else { return true }
            (sum, weight) = (sum + (agrees ? 1 : 0), weight + 1)
            return agrees || isFuzzy
        }
        guard add(postcode, patient.postcodes, allowsWildcards: true),
            add(phone, patient.phones, allowsWildcards: false),
            add(email, patient.emails, allowsWildcards: false),
            add(agrees: death.map { days in patient.death.map(days.contains) ?? false }),
            add(agrees: practice.map(patient.practices.contains))
        else { return nil }
        return sum / weight
    }

    /// Whether a name can match, judged by the two parts that an index term holds.
    func mayMatch(family stored: Bytes, given first: Bytes) -> Bool {
        // The given name of a fuzzy search can be a middle name, which is not in the term.
        if isFuzzy, let family, NameLikeness.score(family, stored) != nil { return true }
        return score(family: stored, given: first) != nil
    }

    /// Whether the birth date or the names rule out a patient whose other details may be lost.
    func contradicts(_ details: Demographics) -> Bool {
        details.birth.map(birth.contains) == false
            || isFoundByName && !details.names.isEmpty
                && !details.names.contains {
                    mayMatch(family: $0.family, given: $0.given.first ?? [])
                }
    }

    /// The score of the family name and the first given name.
    private func score(family stored: Bytes, given first: Bytes) -> Double? {
        guard isFuzzy else { return mean(family: stored, given: first, by: Self.literalNameScore) }
        let straight = mean(family: stored, given: first, by: NameLikeness.score)
        let transposed = mean(family: first, given: stored, by: NameLikeness.score)
        guard let transposed else { return straight }
        return max(straight ?? 0, transposed * Self.transposedFactor)
    }

    /// Without a family name, the index finds the candidates by their postcode, so that a middle name can match.
    var isFoundByName: Bool { family != nil || postcode == nil }

    /// A fuzzy match that is found by name has one of these in its family name or first given name.
    var sounds: Set<Bytes> {
        let names = [family, given.first].compactMap { $0 }
        return Set(Set(names + names.map(NamePunctuation.plain)).flatMap(NameLikeness.sounds))
    }

    private func score(of name: Demographics.Name, at now: Int64) -> Double? {
        var best = score(family: name.family, given: name.given.first ?? [])
        for middle in name.given.dropFirst() where isFuzzy {
            if let found = mean(family: name.family, given: middle, by: NameLikeness.score) {
                best = max(best ?? 0, found * Self.middleNameFactor)
            }
        }
        guard var score = best, !isFuzzy || !isFoundByName || !sounds.isDisjoint(with: name.sounds)
        else { return nil }
        for (index, wanted) in given.enumerated().dropFirst() {
            let middle =
                isFuzzy
                ? name.given.dropFirst().compactMap {
                    NameLikeness.score(wanted, $0) ?? initialScore(wanted, $0)
                }.max() ?? 0
                : name.given.dropFirst(index).first.flatMap { Self.literalNameScore(wanted, $0) }
            guard let middle else { return nil }
            score *= 0.9 + 0.1 * middle
        }
        return aged(score, isCurrent: now < name.currentUntil)
    }

    private func mean(family stored: Bytes, given first: Bytes, by test: (Bytes, Bytes) -> Double?)
        -> Double?
    {
        var (sum, count) = (0.0, 0.0)
        if let family {
            guard let score = test(family, stored) else { return nil }
            (sum, count) = (score, 1)
        }
        if let wanted = given.first {
            guard let score = test(wanted, first) ?? initialScore(wanted, first) else { return nil }
            (sum, count) = (sum + score, count + 1)
        }
        return count > 0 ? sum / count : nil
    }

    private func initialScore(_ wanted: Bytes, _ stored: Bytes) -> Double? {
        acceptsInitials && NameLikeness.agreeByInitial(wanted, stored) ? Self.initialFactor : nil
    }

    private func aged(_ score: Double, isCurrent: Bool) -> Double? {
        isCurrent ? score : isFuzzy || includesHistory ? score * Self.formerFactor : nil
    }

    private static func literalNameScore(_ wanted: Bytes, _ stored: Bytes) -> Double? {
        literalScore(NamePunctuation.plain(wanted), NamePunctuation.plain(stored))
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
