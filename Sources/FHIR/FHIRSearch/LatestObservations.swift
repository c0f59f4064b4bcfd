import FHIRCore
import FHIRPath
import JSON
import Primitives

extension SearchView {
    /// The members of an Observation that decide whether it is among the latest.
    private static let rankingMembers: [String] = [
        "resourceType", "code", "subject", "issued", "effectiveDateTime", "effectivePeriod",
        "effectiveTiming", "effectiveInstant",
    ]

    /// For `$lastn`: the keys of each subject's newest Observations of each code, with those that tie with the last.
    func latestObservations(_ criteria: [Criterion], max: Int) throws -> Set<Bytes> {
        let date = Parameter.standard("date", of: "Observation")
        var kinds = ObservationKinds()
        var found: [(key: Bytes, kind: Int, end: Int64, earliestEnd: Int64, latestEnd: Int64)] = []
        guard let selection = try selection("Observation", criteria) else { return [] }
        var last: (reference: JSONValue, subject: String)?
        try visitAll(selection, streams: false) { hit in
            let resource: Resource = try hit.resource(in: self, form: .index)
            let tree: JSONObject = resource.members { $0.parsed(members: Self.rankingMembers) }
            let node: FHIRNode = FHIRNode(resource: .object(tree)) ?? resource.node
            var (end, earliestEnd) = (Int64.min, Int64.max)
            for case .date(let span) in date?.values(in: node, zone: zone) ?? [] {
                end = span.lastKnown
                // A date without a time ties with every time of that day.
                earliestEnd =
                    tree["effectiveDateTime"]?.string == nil ? end : span.lower + 1
            }
            let reference: JSONValue = tree["subject"] ?? .null
            if last?.reference != reference { last = (reference, try subject(named: reference)) }
            let kind: Int = kinds.add(tree["code"] ?? .null, subject: last?.subject ?? "")
            // A result with no other time may be as new as its issue, but hides none by that.
            let issued: Int64? = tree["issued"]?.string.flatMap { DateInterval($0)?.upper }
            found.append((hit.key, kind, end, earliestEnd, end == .min ? issued ?? end : end))
            return true
        }
        var keys: Set<Bytes> = []
        let groups = kinds.groups()
        for group in Dictionary(grouping: found, by: { groups[$0.kind] }).values {
            // Observations without a date do not tie. The last written of them comes first.
            let newest = group.reversed().sorted { $0.end > $1.end }
            let tie = newest.prefix(max).map(\.earliestEnd).min() ?? .max
            for (rank, one) in newest.enumerated()
            where rank < max || one.latestEnd >= tie {
                keys.insert(one.key)
            }
        }
        return keys
    }

    private func subject(named reference: JSONValue) throws -> String {
        let patients = try patientRecords.patients(named: reference).sorted().joined(separator: ",")
        let named = reference["reference"] ?? reference["identifier"] ?? reference
        return patients.isEmpty ? String(decoding: named.serialized(), as: UTF8.self) : patients
    }
}

extension TimeSpan {
    /// The end, or the start of an open period, which must not hide every later result.
    var lastKnown: Int64 { upper == .max ? lower : upper }
}
