import JSON
import SNOMED

package enum Membership: Equatable, Sendable {
    case member
    case notMember
    /// A needed definition is not loaded or cannot be evaluated, or the code may be newer than the
    /// loaded one. The text gives the reason.
    case unknown(String)
}

extension Terminology {
    /// Tests one code without expanding the value set. Throws only the errors of the source.
    ///
    /// - Parameters:
    ///   - system: nil for an element of type `code`, which matches any system of the value set.
    ///   - valueSet: a canonical URL, with or without a version.
    ///   - allowsAbstract: abstract codes cannot be used in a resource, so by default they are
    ///     not members.
    ///   - needsRelease: makes it an error if the result depends on a release that cannot be read.
    package func contains(
        system: String?, code: String, valueSet: String, allowsAbstract: Bool = false,
        needsRelease: Bool = false
    ) throws -> Membership {
        do {
            let composition: Composition = try composition(.named(Canonical(valueSet)))
            if needsRelease, composition.dependsOnRelease(for: system) {
                try source.requireRelease()
            }
            var search = MemberSearch(system: system, code: code)
            let found: [Member] = try search.members(of: composition, charge: charge)
                .filter {
                    try (allowsAbstract || !$0.isAbstract) && $0.modelFault(charge: charge) == nil
                }
            if found.contains(where: { $0.term != nil || $0.listing != nil && !$0.isInvalid }) {
                return .member
            }
            if let member = found.first, let about = member.lexicon?.about {
                throw about.isComplete
                    ? TerminologyError.unknownCode(code, in: about.canonical)
                    : TerminologyError.incomplete(about.canonical)
            }
            guard Self.mayBeNewer(code) else { return .notMember }
            for clause in composition.clauses
            where clause.isOpen && clause.system?.url == system ?? clause.system?.url {
                guard let lexicon = clause.lexicon, lexicon.vocabulary is EditionVocabulary else {
                    continue
                }
                let member: Member = try lexicon.member(code, charge: charge)
                guard member.term == nil, member.fault?.kind ?? .unknownConcept == .unknownConcept
                else { continue }
                return .unknown(
                    "The code '\(code)' is not in \(lexicon.about.canonical), and may be newer than it."
                )
            }
            return .notMember
        } catch let error as TerminologyError {
            return .unknown(error.message)
        }
    }

    /// Whether a code has the form of a concept's identifier, or of an expression of them.
    private static func mayBeNewer(_ code: String) -> Bool {
        let first: [UInt8] = Array(code.utf8.prefix { !":+| ".utf8.contains($0) })
        return SCTID.parse(first).map { SCTID.isConcept($0) && SCTID.hasValidCheckDigit($0) }
            == true
    }

    /// The display that a member of a value set should have; nil if the Coding's own is right, or if its code system
    /// is not loaded and so may have synonyms. It ignores case and differences in white space.
    package func correctedDisplay(of coding: JSONValue, in valueSet: String) throws -> String? {
        guard let display = coding["display"]?.string, let system = coding["system"]?.string,
            let code = coding["code"]?.string
        else { return nil }
        func words(_ text: String) -> [Substring] { text.lowercased().split { $0.isWhitespace } }
        var search = MemberSearch(system: system, code: code)
        let members: [Member] = try search.members(
            of: composition(.named(Canonical(valueSet))), charge: charge)
        guard var member = members.first(where: { $0.term != nil }),
            !members.flatMap(\.designations).contains(where: { words($0.value) == words(display) })
        else { return nil }
        member.listing = nil
        return member.display(in: Languages())?.value
    }
}

/// Finds one code in a value set. A rule that cannot be evaluated is an error only if the result
/// depends on it.
struct MemberSearch {
    /// With nil, the code may be of any system.
    let system: String?
    let code: String
    /// The version of the code system that the code is from, if only that one counts.
    var version: String?
    /// Whether a complete stored expansion decides alone, as it does in an expansion.
    var trustsStoredExpansions: Bool = false
    /// Whether a value set had the code, but leaves out inactive ones.
    private(set) var wasInactive: Bool = false

    init(system: String?, code: String) { (self.system, self.code) = (system, code) }

    /// Returns a member for each rule that includes the code. It has no term if a rule lists a code
    /// that its system lacks, or takes the whole of a fragment that lacks it.
    mutating func members(of composition: Composition, charge: Charge) throws -> [Member] {
        guard let stored = composition.stored else { return try composed(composition, charge) }
        let found: [Member] = (stored.byCode[code] ?? []).filter {
            $0.system == system ?? $0.system
        }
        try charge(1 + found.count)
        if stored.isComplete, trustsStoredExpansions || composition.includes.isEmpty {
            return found
        }
        do {
            return try composed(composition, charge)
        } catch is TerminologyError where !found.isEmpty {
            // The expansion may be older than the code system, so only a hit in it is conclusive.
            return found
        }
    }

    private mutating func composed(_ composition: Composition, _ charge: Charge) throws -> [Member]
    {
        var found: [Member] = []
        var failure: TerminologyError? = composition.includes.isEmpty ? composition.failure : nil
        for clause in composition.includes {
            if let version, let own = clause.lexicon?.about.canonical.version,
                !Canonical.version(own, fits: version)
            {
                continue
            }
            do {
                found += try members(of: clause, charge)
            } catch let error as TerminologyError {
                failure = failure ?? error
            }
        }
        if composition.valueSet.excludesInactive, found.contains(where: \.isInactive) {
            found.removeAll(where: \.isInactive)
            wasInactive = true
        }
        for clause in composition.excludes where !found.isEmpty || failure != nil {
            let excluded: [Member] = try members(of: clause, charge)
            if system != nil, !excluded.isEmpty, !composition.separatesVersions { return [] }
            try charge(found.count * excluded.count)
            found.removeAll { member in
                excluded.contains {
                    $0.system == member.system
                        && (!composition.separatesVersions
                            || $0.lexicon?.about.canonical == member.lexicon?.about.canonical)
                }
            }
        }
        if found.isEmpty, let failure { throw failure }
        return found
    }

    private mutating func members(of clause: Composition.Clause, _ charge: Charge) throws
        -> [Member]
    {
        try charge(1)
        var found: [Member]?
        var failure: TerminologyError? = clause.failure
        if let url = clause.system?.url {
            guard url == system ?? url else { return [] }
            if failure == nil {
                found =
                    try clause.member(system: url, code: code, charge: charge).map { [$0] } ?? []
            }
        }
        for imported in clause.imports where found?.isEmpty != true {
            do {
                let others: [Member] = try members(of: imported.get(), charge: charge)
                try charge((found?.count ?? 1) * others.count)
                found =
                    found?.filter { one in others.contains { $0.system == one.system } } ?? others
            } catch let error as TerminologyError {
                failure = failure ?? error
            }
        }
        if found?.isEmpty != true, let failure { throw failure }
        return found ?? []
    }
}

extension Composition.Clause {
    /// Tests a code against the list and the filters.
    func member(system: String, code: String, charge: Charge) throws -> Member? {
        var member: Member =
            try lexicon?.member(code, charge: charge) ?? Member(system: system, code: code)
        if rule.listed != nil {
            let normal: String = member.normalCode
            member.listing = rule.listings[code] ?? rule.listings[normal] ?? respelled[normal]
            if member.listing == nil { return nil }
        } else if member.isInvalid {
            return nil
        }
        guard let vocabulary = lexicon?.vocabulary else { return member }
        try charge(conditions.count)
        for condition in conditions {
            let holds: Bool =
                switch member.term {
                case .concept(let concept):
                    try condition.holds(for: concept, in: vocabulary, charge: charge)
                case .expression(let expression, let edition):
                    try condition.holds(for: expression, in: edition, charge: charge)
                case .reserved, nil: false
                }
            guard holds else { return nil }
        }
        return member
    }
}
