import JSON
import SNOMED

/// Judges the codes of records for a search by meaning, without expanding the set.
///
/// Unlike validation, it follows a retired code to its successors, and takes an identifier under
/// the URL of SNOMED CT and under that of dm+d for the same code.
package struct CodeMatcher: Sendable {
    package enum Verdict: Equatable, Sendable {
        case member
        case notMember
        case doubtful(isMember: Bool, reason: String)
    }

    private static let twins: [String] = [
        Edition.System.snomed.rawValue, Edition.System.dmd.rawValue,
    ]

    /// The systems that can have members.
    package let systems: Set<String>
    /// False if `judge` never returns `doubtful`.
    package let canDoubt: Bool
    private let composition: Composition
    /// The twins that the value set names.
    private let namedTwins: [String]
    /// The editions of the release, if the value set names a twin.
    private let editions: [Edition]
    /// The code systems that rules select from, and that a code can be newer than.
    private let selected: [Lexicon]
    /// The set takes codes for being outside a part of the hierarchy, as all retired ones are.
    private let hasComplement: Bool

    fileprivate init(_ composition: Composition, in terminology: Terminology) throws {
        if let failure = composition.failure, composition.stored?.isComplete != true {
            throw failure
        }
        var selected: [Lexicon] = []
        for clause in composition.stored == nil ? composition.clauses : [] where clause.isOpen {
            guard let lexicon = clause.lexicon,
                !selected.contains(where: { $0.vocabulary.identity == lexicon.vocabulary.identity })
            else { continue }
            let about: About = lexicon.about
            guard about.isComplete else { throw TerminologyError.incomplete(about.canonical) }
            if !Terminology.isBuiltIn(about.canonical) { selected.append(lexicon) }
        }
        let named: [String] = composition.systems
        (self.composition, self.selected) = (composition, selected)
        namedTwins = Self.twins.filter(named.contains)
        editions = namedTwins.isEmpty ? [] : try terminology.source.release()?.editions ?? []
        systems = Set(namedTwins.isEmpty ? named : named + Self.twins)
        canDoubt = !editions.isEmpty || !selected.isEmpty
        hasComplement =
            !editions.isEmpty
            && (([composition] + composition.imported).contains { !$0.excludes.isEmpty }
                || composition.clauses.contains { $0.rule.filters.contains(where: \.mayNegate) })
    }

    /// - Parameter charge: receives the work done, and may end it by throwing.
    package func judge(system: String, code: String, charge: Charge = { _ in }) throws -> Verdict {
        var meter = Meter()
        do {
            return try verdict(system, code) {
                try charge($0)
                try meter.charge($0)
            }
        } catch let error as TerminologyError where error.detail == "cannot-determine" {
            return .doubtful(isMember: false, reason: "the set's rules cannot test an expression")
        }
    }

    private func verdict(_ system: String, _ code: String, _ charge: Charge) throws -> Verdict {
        let isTwin: Bool = Self.twins.contains(system)
        guard isTwin || systems.contains(system) else { return .notMember }
        let spellings: [String] = isTwin ? namedTwins : [system]
        var isRetired: Bool {
            isTwin && editions.contains { $0.concept(code: code).map($0.isActive) == false }
        }
        let meetsRules: Bool = try isMember(code, of: spellings, charge)
        if meetsRules, !hasComplement { return .member }
        if isRetired { return try verdict(ofRetired: code, charge) }
        // All of dm+d is in SNOMED CT, so dm+d does not lack a concept that only SNOMED CT has.
        var lacking: Canonical?
        for lexicon in selected where spellings.contains(lexicon.about.canonical.url) {
            let member: Member = try lexicon.member(code, charge: charge)
            if case .expression(let expression, let edition) = member.term, member.isInactive {
                return try verdict(ofRetired: expression, in: edition, meetsRules, charge)
            }
            if member.isInactive, isTwin, !editions.isEmpty {
                return try verdict(ofRetired: member.normalCode, charge)
            }
            // Structure can prove a subsumption but not its absence, on which a member under an exclusion rests too.
            if case .expression = member.term {
                return .doubtful(
                    isMember: meetsRules,
                    reason: "it is an expression, which only a classifier can place")
            }
            if member.term != nil { return meetsRules ? .member : .notMember }
            lacking = lacking ?? lexicon.about.canonical
        }
        if meetsRules { return .member }
        guard let lacking,
            !(isTwin && editions.contains { $0.system == .snomed && $0.concept(code: code) != nil })
        else { return .notMember }
        return .doubtful(isMember: false, reason: "it is not a code of \(lacking)")
    }

    private func isMember(_ code: String, of systems: [String], _ charge: Charge) throws -> Bool {
        try systems.contains { system in
            var search = MemberSearch(system: system, code: code)
            search.trustsStoredExpansions = true
            return try !search.members(of: composition, charge: charge).isEmpty
        }
    }

    /// Follows the historical associations of both editions, as far as the first members.
    private func verdict(ofRetired code: String, _ charge: Charge) throws -> Verdict {
        var (seen, pending): (Set<String>, [String]) = ([code], [code])
        var (reachesMember, reachesOther, ends): (Bool, Bool, Bool) = (false, false, false)
        // A retired code on the way meets the rules, but perhaps only because it has no parents.
        var meetsRules: Bool = false
        while let next = pending.popLast() {
            var (successors, isPlaced): ([String], Bool) = ([], false)
            for edition in editions {
                guard let concept = edition.concept(code: next) else { continue }
                successors += edition.successors(of: concept).map(edition.code)
                // dm+d keeps an invalid product in its hierarchy.
                let isJudge: Bool =
                    edition.system == .snomed || namedTwins.contains(edition.system.rawValue)
                if isJudge, edition.isActive(concept) || !edition.parents(of: concept).isEmpty {
                    isPlaced = true
                }
            }
            if try isMember(next, of: namedTwins, charge) {
                if !hasComplement || successors.isEmpty && isPlaced {
                    reachesMember = true
                    continue
                }
                meetsRules = true
            }
            if successors.isEmpty { if isPlaced { reachesOther = true } else { ends = true } }
            pending += successors.filter { seen.insert($0).inserted }
        }
        if reachesMember {
            return reachesOther || ends
                ? .doubtful(
                    isMember: true, reason: "it is retired, and only some of its successors match")
                : .member
        }
        if reachesOther, !ends {
            guard meetsRules else { return .notMember }
            return .doubtful(
                isMember: false, reason: "it is retired, and its successors are outside the set")
        }
        return .doubtful(
            isMember: meetsRules,
            reason: seen.count == 1
                ? "it is retired and has no successor"
                : "it is retired, and a successor cannot be judged")
    }

    /// An expression means no more than its focus, so a focus that leads to a member may too.
    private func verdict(
        ofRetired expression: ConceptExpression, in edition: Edition, _ meetsRules: Bool,
        _ charge: Charge
    )
        throws -> Verdict
    {
        let mayBeMember: Bool = try expression.focus.contains {
            try !edition.isActive($0) && verdict(ofRetired: edition.code(of: $0), charge).isMember
        }
        return .doubtful(
            isMember: meetsRules || mayBeMember, reason: "it refines a retired concept")
    }

    /// Returns all codes that `judge` takes for members, or nil if there are more than `limit` or the rules exclude some.
    /// Post-coordinated expressions and other spellings of a code are missing unless they are listed.
    package func codes(limit: Int, charge: Charge = { _ in }) throws -> [(
        system: String, code: String
    )]? {
        guard !hasComplement else { return nil }
        var meter = Meter()
        func metered(_ count: Int) throws {
            try charge(count)
            try meter.charge(count)
        }
        do {
            let segments: [Segment] = try composition.segments(charge: metered)
            guard segments.allSatisfy({ $0.count <= limit }) else { return nil }
            var found: [(system: String, code: String)] = []
            var (seen, pending): (Set<String>, [String]) = ([], [])
            for segment in segments where found.count + pending.count <= limit {
                let page = try segment.page(
                    matching: nil, in: Languages(), offset: 0, count: limit, charge: metered)
                for member in page.members {
                    for code in [member.normalCode, member.code].distinct {
                        if !Self.twins.contains(member.system) {
                            found.append((member.system, code))
                        } else if seen.insert(code).inserted {
                            pending.append(code)
                        }
                    }
                }
            }
            while found.count <= limit, let code = pending.popLast() {
                found += Self.twins.map { ($0, code) }
                for edition in editions {
                    guard let concept = edition.concept(code: code) else { continue }
                    let earlier: [Concept] = edition.associations(to: concept).map(\.source)
                    pending += earlier.filter { !edition.isActive($0) }.map(edition.code)
                        .filter { seen.insert($0).inserted }
                }
            }
            return found.count <= limit ? found : nil
        } catch let error as TerminologyError where error.kind == .tooCostly {
            return nil
        }
    }
}

extension CodeMatcher.Verdict {
    package var isMember: Bool {
        if case .doubtful(let isMember, _) = self { isMember } else { self == .member }
    }
}

extension Terminology {
    /// Matches a code and its descendants.
    package func matcher(below code: String, in system: String) throws -> CodeMatcher {
        try matcher("is-a", code, in: system)
    }

    /// Matches a code and its ancestors.
    package func matcher(above code: String, in system: String) throws -> CodeMatcher {
        try matcher("generalizes", code, in: system)
    }

    package func matcher(valueSet url: String) throws -> CodeMatcher {
        try matcher(.named(Canonical(url)))
    }

    package func matcher(_ valueSet: ValueSet) throws -> CodeMatcher {
        try matcher(.given(key: nil) { valueSet })
    }

    private func matcher(_ operation: String, _ code: String, in system: String) throws
        -> CodeMatcher
    {
        let editions: [Edition] =
            Canonical.isOfRelease(system) ? try source.release()?.editions ?? [] : []
        func valueSet() -> ValueSet {
            // Each edition can continue the other's history and hierarchy.
            var (seen, pending): (Set<String>, [String]) = ([code], [code])
            var roots: [(url: String, code: String)] = []
            while let next = pending.popLast() {
                for edition in editions {
                    guard let concept = edition.concept(code: next) else { continue }
                    roots.append((edition.system.rawValue, next))
                    let above: [Concept] =
                        operation == "generalizes" && edition.system == .dmd
                        ? edition.parents(of: concept) : []
                    pending += (edition.successors(of: concept) + above).map(edition.code).filter {
                        seen.insert($0).inserted
                    }
                }
            }
            let rules: [JSONValue] = (roots.isEmpty ? [(system, code)] : roots).map {
                ValueSet.rule(Canonical($0.url), filter: ("concept", operation, $0.code))
            }
            return ValueSet(url: system, rules: rules)
        }
        return try matcher(
            .given(key: "\(operation) \(system.utf8.count) \(system) \(code)", valueSet))
    }

    private func matcher(_ reference: ValueSetReference) throws -> CodeMatcher {
        var searching: Self = metered()
        searching.settings.followsHistory = true
        return try CodeMatcher(searching.composition(reference), in: self)
    }
}
