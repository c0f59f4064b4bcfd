import JSON

/// Decides which Observations measure the same thing, for `$lastn`. The codings of one Observation are translations, and
/// that is transitive. A wrong join hides a result, while a wrong split only shows an older one, so doubt splits.
struct ObservationKinds {
    private struct Code: Hashable {
        /// One patient's results never displace another's.
        var subject: String
        /// nil for a text.
        var system: String?
        var code: String
    }

    private static let snomed = "http://snomed.info/sct"
    private static let standardSystems: Set<String?> = [snomed, "http://loinc.org"]
    /// The ends of the names, in any FHIR version, of systems whose codes name no test.
    private static let placeholderSystems = [
        "nullflavor", "2.16.840.1.113883.5.1008", "data-absent-reason", "observation-category",
    ]
    /// In any system. `NA` and `NI` are left out: they are also sodium and nickel.
    private static let placeholderWords: Set = [
        "unk", "unknown", "oth", "other", "unmapped", "misc", "n/a", "",
    ]
    /// Unknown, other, laboratory test, comment note, investigation result, and GP2GP's transfer-degraded entries.
    private static let placeholderConcepts: Set = [
        "261665006", "74964007", "15220000", "364712009", "37331000000100", "24641000000107",
        "196411000000103", "196431000000106", "196441000000102",
    ]
    /// An Observation with more is grouped by its text, because each pair of codings is compared.
    private static let codingsMax = 32

    private struct Spelling: Hashable {
        var subject: String
        var concept: [UInt8]
    }

    /// Each distinct concept of each subject.
    private var concepts: [(codes: Set<Code>, text: Code?)] = []
    private var indexBySpelling: [Spelling: Int] = [:]
    /// Indices into `concepts`.
    private var observations: [Int] = []

    /// - Returns: the Observation's index in `groups()`.
    mutating func add(_ concept: JSONValue, subject: String) -> Int {
        let spelling = Spelling(subject: subject, concept: concept.serialized())
        let index: Int = indexBySpelling[spelling] ?? concepts.count
        if index == concepts.count {
            indexBySpelling[spelling] = index
            concepts.append(Self.codes(of: concept, subject: subject))
        }
        observations.append(index)
        return observations.count - 1
    }

    private static func codes(of concept: JSONValue, subject: String)
        -> (codes: Set<Code>, text: Code?)
    {
        var (codes, text): (Set<Code>, String?) = ([], concept["text"]?.string)
        for coding in concept["coding"]?.array ?? [] {
            guard let code = coding["code"]?.string else { continue }
            let system = coding["system"]?.string ?? ""
            if !Self.isPlaceholder(code, in: system) {
                codes.insert(Code(subject: subject, system: system, code: code))
            }
            // The text counts only if no code does, and then a code's display says no more.
            if coding["display"]?.string == text { text = nil }
        }
        let named: Code? = text.flatMap {
            Self.isPlaceholder($0, in: "") ? nil : Code(subject: subject, code: $0)
        }
        return (codes.count > Self.codingsMax ? [] : codes, named)
    }

    /// The group of each Observation, by union-find.
    func groups() -> [Int] {
        var (parents, last) = (Array(concepts.indices), [Code: Int]())
        func root(of start: Int) -> Int {
            var index = start
            while parents[index] != index {
                parents[index] = parents[parents[index]]
                index = parents[index]
            }
            return index
        }
        let broad = broadCodes()
        var unnamed: Set<Int> = []
        for (index, concept) in concepts.enumerated() {
            var codes = concept.codes.filter { !broad.contains($0) }
            if codes.isEmpty, let text = concept.text { codes = [text] }
            if codes.isEmpty { unnamed.insert(index) }
            for code in codes {
                guard let other = last.updateValue(index, forKey: code) else { continue }
                let joined = root(of: other)
                parents[joined] = index
            }
        }
        // Nothing shows that two Observations without a name measure the same thing.
        return observations.enumerated().map { number, index -> Int in
            unnamed.contains(index) ? concepts.count + number : root(of: index)
        }
    }

    /// The codes whose Observations differ in their other codes, as a panel's do.
    /// Local codes cannot overrule standard ones.
    private func broadCodes() -> Set<Code> {
        var common: [Code: [String?: Set<Code>]] = [:]
        var broad: Set<Code> = []
        for codes in Set(concepts.map(\.codes)) {
            for (system, translations) in Dictionary(grouping: codes, by: \.system) {
                for code in codes
                where Self.standardSystems.contains(system)
                    || !Self.standardSystems.contains(code.system)
                {
                    let shared =
                        common[code]?[system]?.intersection(translations) ?? Set(translations)
                    common[code, default: [:]][system] = shared
                    if shared.isEmpty { broad.insert(code) }
                }
            }
        }
        let sets: [(all: Set<Code>, deciding: Set<Code>)] = Set(concepts.map(\.codes)).map {
            ($0, $0.filter { Self.standardSystems.contains($0.system) })
        }
        let local = sets.filter { $0.deciding.isEmpty }.map { (all: $0.all, deciding: $0.all) }
        return broad.union(Self.diverging(sets)).union(Self.diverging(local))
    }

    /// One Observation's codes may extend another's, as a vital sign's do. This finds the codes of two that each have their own.
    private static func diverging(_ sets: [(all: Set<Code>, deciding: Set<Code>)]) -> [Code] {
        var widest: [Code: Set<Code>] = [:]
        return sets.sorted { $0.deciding.count < $1.deciding.count }.flatMap { all, deciding in
            all.filter { widest.updateValue(deciding, forKey: $0)?.isSubset(of: deciding) == false }
        }
    }

    private static func isPlaceholder(_ code: String, in system: String) -> Bool {
        let name = system.lowercased()
        return placeholderWords.contains(code.lowercased())
            || placeholderSystems.contains { name.hasSuffix($0) }
            || system == snomed && placeholderConcepts.contains(code)
    }
}
