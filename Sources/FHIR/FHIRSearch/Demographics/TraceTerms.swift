import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// The index terms of a Patient whose id is an NHS number (docs/formats/derived-index.md, "Trace terms").
///
/// Each name term joins the name to the birth date, so the cost of a trace follows its matches, not the population.
enum TraceTerms {
    private enum Kind: UInt8 {
        case family = 1
        case initials, sound, postcode, contact, practice, service, namePair
        /// As `sound`, for a Patient whose id is no NHS number. Only `$match` reads it.
        case otherSound
    }

    /// Texts are cut here, which keeps a term within `Term.bytesMax`.
    private static let textBytesMax = 80
    private static let id: Bytes = [Term.typeByte("Patient"), Term.traceOrdinal]
    static let namePairID: Bytes = id + [Kind.namePair.rawValue]

    /// A Patient whose id is no NHS number gets only sound terms.
    static func terms(of patient: JSONObject, _ services: ServiceTerms) -> [Bytes] {
        guard patient["id"]?.string.map(NHSNumber.isValid) == true else {
            return otherSounds(of: patient)
        }
        let details = Demographics(patient)
        var terms: [Bytes] = services.value(of: patient).map { [term(ofService: $0)] } ?? []
        guard let born = details.birth.map(bytes) else { return terms }
        terms.reserveCapacity(16)
        for name in details.names {
            let rest = end(of: name, born: born)
            terms.append(start(.family, name.family, then: rest))
            terms.append(start(.initials, name.family.prefix(2), then: rest))
            for sound in name.sounds { terms.append(start(.sound, sound.prefix(8), then: rest)) }
        }
        for postcode in details.postcodes {
            terms.append(start(.postcode, postcode.value, then: born))
        }
        for phone in details.phones { terms.append(start(.contact, phone.value, then: born)) }
        for email in details.emails { terms.append(start(.contact, email.value, then: born)) }
        for practice in details.practices { terms.append(start(.practice, practice, then: born)) }
        return terms
    }

    private static func otherSounds(of patient: JSONObject) -> [Bytes] {
        guard let born = patient["birthDate"]?.string.flatMap(Demographics.day).map(bytes) else {
            return []
        }
        return Demographics.names(of: patient).flatMap { name -> [Bytes] in
            let rest = end(of: name, born: born)
            return name.sounds.map { start(.otherSound, $0.prefix(8), then: rest) }
        }
    }

    /// For a fuzzy trace by name, among Patients with any id. A match who was born on one of the days has a term in one of them.
    static func soundFilters(for trace: Trace, days: [Int]) -> [TermFilter] {
        let starts: [Bytes] = trace.sounds.flatMap { sound in
            [Kind.sound, .otherSound].map { start($0, Bytes(sound.prefix(8))) }
        }
        return days.flatMap { day -> [TermFilter] in
            var onDay = trace
            onDay.birth = day...day
            return starts.map { nameFilter($0, onDay) }
        }
    }

    static func term(ofService value: String) -> Bytes { start(.service, value.utf8) }

    /// A match has a term in one filter of each list.
    static func filters(for trace: Trace) -> [[TermFilter]] {
        let family = trace.family ?? []
        let starts =
            if trace.isFuzzy {
                trace.sounds.map { start(.sound, Bytes($0.prefix(8))) }
            } else if family.contains(NameLikeness.wildcard) || NamePunctuation.hasVariants(family)
            {
                NamePunctuation.initials(family).map { start(.initials, $0) }
            } else {
                [start(.family, family)]
            }
        var filters = trace.isFoundByName ? [starts.map { nameFilter($0, trace) }] : []
        if let postcode = trace.postcode {
            let known = postcode.prefix { $0 != NameLikeness.wildcard }
            filters.append([
                known.count == postcode.count
                    ? born(start(.postcode, postcode), trace)
                    : postcodeFilter(startingWith: known, trace)
            ])
        }
        for contact in [trace.phone, trace.email].compactMap({ $0 }) {
            filters.append([born(start(.contact, contact), trace)])
        }
        if let practice = trace.practice, !trace.isFuzzy {
            filters.append([born(start(.practice, practice), trace)])
        }
        return filters
    }

    private static func postcodeFilter(startingWith known: ArraySlice<UInt8>, _ trace: Trace)
        -> TermFilter
    {
        let days = TermRange(
            lower: bytes(trace.birth.lowerBound), upper: bytes(trace.birth.upperBound) + [0])
        return TermFilter(
            range: .prefix(id + [Kind.postcode.rawValue] + known.prefix(textBytesMax)),
            accepts: { days.contains(Bytes($0.suffix(3))) })
    }

    private static func nameFilter(_ start: Bytes, _ trace: Trace) -> TermFilter {
        var filter = born(start, trace)
        filter.accepts = { term in
            let names: ArraySlice<UInt8> = term.dropFirst(start.count + 3)
            let family: ArraySlice<UInt8> = names.prefix { $0 != 0 }
            let given: ArraySlice<UInt8> = names.dropFirst(family.count + 1).prefix { $0 != 0 }
            return family.count == textBytesMax || given.count == textBytesMax
                || trace.mayMatch(family: Bytes(family), given: Bytes(given))
        }
        return filter
    }

    private static func born(_ start: Bytes, _ trace: Trace) -> TermFilter {
        .between(start, bytes(trace.birth.lowerBound), bytes(trace.birth.upperBound))
    }

    private static func start(_ kind: Kind, _ text: some Collection<UInt8>, then rest: Bytes = [])
        -> Bytes
    {
        var start: Bytes = []
        start.reserveCapacity(id.count + 2 + min(text.count, textBytesMax) + rest.count)
        start += id
        start.append(kind.rawValue)
        start += text.prefix(textBytesMax)
        start.append(0)
        start += rest
        return start
    }

    private static func end(of name: Demographics.Name, born: Bytes) -> Bytes {
        let (family, given) = (
            name.family.prefix(textBytesMax), name.given.first?.prefix(textBytesMax) ?? []
        )
        var end = Bytes()
        end.reserveCapacity(born.count + family.count + given.count + 2)
        end += born
        end += family
        end.append(0)
        end += given
        end.append(0)
        return end
    }

    private static func bytes(_ day: Int) -> Bytes {
        let number = UInt64(clamping: day - Trace.allDays.lowerBound)
        return [
            UInt8(truncatingIfNeeded: number >> 16), UInt8(truncatingIfNeeded: number >> 8),
            UInt8(truncatingIfNeeded: number),
        ]
    }
}

extension SearchView {
    /// Calls `body` with each Patient that matches, its `Demographics(_:comparedBy:)` and its score, until it returns
    /// false.
    ///
    /// - Parameter now: microseconds since 1970.
    /// - Throws: `SearchError.tooCostly` if there are too many candidates.
    package func trace(
        _ trace: Trace, at now: Int64, _ body: (Resource, Demographics, Double) throws -> Bool
    )
        throws
    {
        // The score decides, so a term is enough for these criteria, and the search parses no candidate.
        let criteria: [Criterion] = TraceTerms.filters(for: trace).map { filters in
            Criterion(
                matches: { _ in true },
                filters: filters.map {
                    TermFilter(range: $0.range, accepts: $0.accepts, isExact: true)
                })
        }
        guard var selection = try selection("Patient", criteria) else { return }
        // Trace terms join a name to the birth date, so a damaged Patient that has lost either has none.
        selection.unindexed = try unindexed(
            prefix: Bytes("Patient/".utf8), having: criteria.flatMap(\.clauses)
        ) { trace.contradicts(Demographics($0)) }
        let stoppedAt = try visit(selection, streams: false) { hit in
            let patient = try hit.resource(in: self, form: .index)
            guard NHSNumber.isValid(patient.key.id) else { return true }
            let details = Demographics(patient, comparedBy: trace)
            guard let score = trace.score(of: details, at: now) else { return true }
            patientRecords.remember(found: patient)
            return try body(patient, details, score)
        }
        guard stoppedAt == nil else { throw SearchError.tooCostly("it examines too many patients") }
    }
}
