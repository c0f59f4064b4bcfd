import FHIRCore
import JSON
import Primitives

extension SearchView {
    /// For `$lastn`: the keys of each subject's newest Observations of each code, with those that tie with the last.
    func latestObservations(_ criteria: [Criterion], max: Int) throws -> Set<Bytes> {
        let date = Parameter.standard("date", of: "Observation")
        var groups = CodeGroups()
        var found: [(key: Bytes, group: Int, end: Int64, earliestEnd: Int64)] = []
        guard let selection = try selection("Observation", criteria) else { return [] }
        try visitAll(selection, streams: false) { hit in
            let resource = try hit.resource(in: self)
            var (end, earliestEnd) = (Int64.min, Int64.max)
            for case .date(let span) in date?.values(in: resource.node, zone: zone) ?? [] {
                end = span.lastKnown
                // A date without a time ties with every time of that day.
                earliestEnd =
                    resource.tree["effectiveDateTime"]?.string == nil ? end : span.lower + 1
            }
            found.append((hit.key, groups.join(try codes(of: resource)), end, earliestEnd))
            return true
        }
        var keys: Set<Bytes> = []
        for group in Dictionary(grouping: found, by: { groups.root(of: $0.group) }).values {
            // Observations without a date do not tie. The last written of them comes first.
            let newest = group.reversed().sorted { $0.end > $1.end }
            let tie = newest.prefix(max).map(\.earliestEnd).min() ?? .max
            for (rank, one) in newest.enumerated()
            where rank < max || one.end >= tie {
                keys.insert(one.key)
            }
        }
        return keys
    }

    /// Each begins with the subject, so that one patient's results never displace another's.
    private func codes(of observation: Resource) throws -> [[String]] {
        let reference = observation.tree["subject"] ?? .null
        let patients = try patientRecords.patients(named: reference).sorted().joined(separator: ",")
        let named = reference["reference"] ?? reference["identifier"] ?? reference
        let subject =
            patients.isEmpty ? String(decoding: named.serialized(), as: UTF8.self) : patients
        let code = observation.tree["code"]
        let codings: [[String]] = (code?["coding"]?.array ?? []).compactMap { coding in
            coding["code"]?.string.map { [subject, coding["system"]?.string ?? "", $0] }
        }
        return codings.isEmpty ? code?["text"]?.string.map { [[subject, $0]] } ?? [] : codings
    }
}

extension TimeSpan {
    /// The end, or the start of an open period, which must not hide every later result.
    var lastKnown: Int64 { upper == .max ? lower : upper }
}

/// A union-find structure: the codings of one Observation are translations, and that is transitive.
private struct CodeGroups {
    private var parents: [Int] = []
    private var groupByCode: [[String]: Int] = [:]

    mutating func join(_ codes: [[String]]) -> Int {
        let group = parents.count
        parents.append(group)
        for code in codes {
            guard let other = groupByCode.updateValue(group, forKey: code) else { continue }
            let joined = root(of: other)
            parents[joined] = group
        }
        return group
    }

    mutating func root(of group: Int) -> Int {
        var group = group
        while parents[group] != group {
            parents[group] = parents[parents[group]]
            group = parents[group]
        }
        return group
    }
}
