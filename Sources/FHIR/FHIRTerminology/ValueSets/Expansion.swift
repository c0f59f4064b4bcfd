import FHIRCore
import JSON
import SNOMED
import Synchronization

/// A run of an expansion's members. No member is in two segments.
enum Segment: Sendable {
    case concepts(ConceptSet, Lexicon)
    case listed([Member])

    var count: Int {
        switch self {
        case .concepts(let set, _): set.count
        case .listed(let members): members.count
        }
    }
}

/// The members of some segments, by system.
private struct MemberIndex {
    let separatesVersions: Bool
    private var codes: [Canonical: Set<String>] = [:]
    private var sets: [Canonical: [(concepts: ConceptSet, vocabulary: any Vocabulary)]] = [:]

    init(separatesVersions: Bool) { self.separatesVersions = separatesVersions }

    private func key(_ system: String, _ lexicon: Lexicon?) -> Canonical {
        Canonical(url: system, version: separatesVersions ? lexicon?.about.canonical.version : nil)
    }

    mutating func insert(_ segment: Segment) {
        switch segment {
        case .listed(let members):
            for member in members {
                codes[key(member.system, member.lexicon), default: []].insert(member.normalCode)
            }
        case .concepts(let set, let lexicon):
            let key: Canonical = key(lexicon.about.canonical.url, lexicon)
            let identity: ObjectIdentifier = lexicon.vocabulary.identity
            if let at = sets[key]?.firstIndex(where: { $0.vocabulary.identity == identity }) {
                sets[key]?[at].concepts.formUnion(set)
            } else {
                sets[key, default: []].append((set, lexicon.vocabulary))
            }
        }
    }

    /// Returns the part of a segment that is in the index, or the part that is not.
    func filter(_ segment: Segment, keepingKnown keeps: Bool, charge: Charge) throws -> Segment {
        switch segment {
        case .listed(let members):
            try charge(members.count)
            return .listed(
                members.filter { member in
                    let (key, code) = (key(member.system, member.lexicon), member.normalCode)
                    let isKnown: Bool =
                        codes[key]?.contains(code) == true
                        || sets[key, default: []].contains {
                            $0.vocabulary.concept(code).map($0.concepts.contains) == true
                        }
                    return isKnown == keeps
                })
        case .concepts(let set, let lexicon):
            let (key, vocabulary) = (key(lexicon.about.canonical.url, lexicon), lexicon.vocabulary)
            var known = ConceptSet()
            var others: [String] = Array(codes[key] ?? [])
            for (concepts, owner) in sets[key] ?? [] {
                if owner.identity == vocabulary.identity {
                    known.formUnion(concepts)
                } else {
                    others += concepts.map(owner.code)
                }
            }
            try charge(vocabulary.setSteps + others.count)
            known.formUnion(ConceptSet(others.compactMap(vocabulary.concept)))
            return .concepts(keeps ? set.intersection(known) : set.subtracting(known), lexicon)
        }
    }
}

extension Composition {
    /// Evaluates the rules, or else takes the stored expansion. A missing code system is an error.
    /// Listed codes that their system lacks are among the members.
    func segments(charge: Charge) throws -> [Segment] {
        if let known = expansion.withLock({ $0 }) { return known }
        if let stored, stored.isWhole { return [.listed(stored.members)] }
        if let failure { throw failure }
        var taken = MemberIndex(separatesVersions: separatesVersions)
        for clause in excludes {
            if let about = clause.lexicon?.about, clause.isOpen, !about.isComplete {
                throw TerminologyError.incomplete(about.canonical)
            }
            for segment in try segments(of: clause, charge) { taken.insert(segment) }
        }
        var found: [Segment] = []
        var places: [ObjectIdentifier: Int] = [:]
        for clause in includes {
            for whole in try segments(of: clause, charge) {
                var segment: Segment = try taken.filter(whole, keepingKnown: false, charge: charge)
                if valueSet.excludesInactive { segment = segment.without(inactive: true) }
                taken.insert(segment)
                // One search over an edition ranks all its matches together. Other sets keep the
                // order of their rules, as long as they are few.
                if case .concepts(let set, let lexicon) = segment,
                    lexicon.vocabulary is EditionVocabulary || found.count >= 64,
                    let at = places[lexicon.vocabulary.identity],
                    case .concepts(let earlier, let other) = found[at]
                {
                    found[at] = .concepts(earlier.union(set), other)
                } else {
                    if case .concepts(_, let lexicon) = segment {
                        places[lexicon.vocabulary.identity] = found.count
                    }
                    found.append(segment)
                }
            }
        }
        expansion.withLock { [found] in $0 = found }
        return found
    }

    private func segments(of clause: Clause, _ charge: Charge) throws -> [Segment] {
        var found: [Segment]? = try clause.system.map { [try segment(of: clause, $0.url, charge)] }
        for imported in clause.imports {
            let segments: [Segment] = try imported.get().segments(charge: charge)
            try charge(segments.count)
            found =
                try found.map { own in
                    var index = MemberIndex(separatesVersions: false)
                    for segment in segments { index.insert(segment) }
                    return try own.map { try index.filter($0, keepingKnown: true, charge: charge) }
                } ?? segments
        }
        return found ?? []
    }

    private func segment(of clause: Clause, _ system: String, _ charge: Charge) throws -> Segment {
        if clause.isOpen, let lexicon = clause.lexicon {
            let vocabulary: any Vocabulary = lexicon.vocabulary
            let set: ConceptSet = try clause.conditions.reduce(vocabulary.all) {
                try $1.select(from: $0, in: vocabulary, charge: charge)
            }
            return .concepts(set, lexicon)
        }
        var seen: Set<String> = []
        return .listed(
            try (clause.rule.listed ?? []).compactMap { listing in
                try clause.member(system: system, code: listing.text ?? "", charge: charge)
                    .flatMap { seen.insert($0.normalCode).inserted ? $0 : nil }
            })
    }
}

extension Segment {
    func without(inactive: Bool, abstract: Bool = false, expressions: Bool = false) -> Segment {
        switch self {
        case .concepts(var set, let lexicon):
            if inactive { set.formIntersection(lexicon.vocabulary.active) }
            if abstract { set.subtract(lexicon.vocabulary.abstract) }
            return .concepts(set, lexicon)
        case .listed(let members):
            return .listed(
                members.filter {
                    if case .expression = $0.term, expressions { return false }
                    return !(inactive && $0.isInactive || abstract && $0.isAbstract)
                })
        }
    }

    /// Returns some of the members that match a text, and the number of all that do.
    ///
    /// In an edition, each word of the text must start a word of a name. Elsewhere, it must occur in
    /// the code or in a text in the language of the display.
    func page(
        matching text: String?, in languages: Languages, offset: Int, count: Int, charge: Charge
    ) throws -> (members: [Member], total: Int) {
        var members: [Member]
        switch self {
        case .listed(let listed): members = listed
        case .concepts(let set, let lexicon):
            try charge(lexicon.vocabulary.setSteps)
            guard let text else {
                return (Array(set.dropFirst(offset).prefix(count)).map(lexicon.member), set.count)
            }
            if let edition = (lexicon.vocabulary as? EditionVocabulary)?.edition {
                if let named = edition.concept(code: text), set.contains(named) {
                    return (offset == 0 && count > 0 ? [lexicon.member(named)] : [], 1)
                }
                let (page, total) = edition.search(text, in: set, offset: offset, count: count)
                return (page.map(lexicon.member), total)
            }
            members = set.map(lexicon.member)
        }
        if let text {
            let words: Set<ArraySlice<UInt8>> = Set(StringFolding.fold(text).split(separator: 0x20))
            members = try members.filter { member in
                let language: String =
                    (member.display(in: languages)?.language ?? member.lexicon?.about.language
                    ?? "en")
                    .lowercased()
                let names: [String] = member.designations
                    .filter {
                        !$0.isInactive && Languages.matches($0.language ?? language, language)
                    }
                    .map(\.value)
                let all: [UInt8] = StringFolding.fold(
                    (names + [member.code]).joined(separator: " "))
                try charge(1 + all.count * words.count / 32)
                return words.allSatisfy { word in
                    all.indices.contains { all[$0...].starts(with: word) }
                }
            }
        }
        return (Array(members.dropFirst(offset).prefix(count)), members.count)
    }
}
