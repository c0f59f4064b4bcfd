import FHIRCore
import JSON
import Primitives

extension SearchView {
    /// For `$lastn`: the keys of each subject's newest Observations of each code, with those that tie with the last.
    func latestObservations(_ criteria: [Criterion], max: Int) throws -> Set<Bytes> {
        let date = Parameter.standard("date", of: "Observation")
        var kinds = ObservationKinds()
        var found: [(key: Bytes, kind: Int, end: Int64, earliestEnd: Int64, latestEnd: Int64)] = []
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
            let kind = kinds.add(resource.tree["code"] ?? .null, subject: try subject(of: resource))
            // A result with no other time may be as new as its issue, but hides none by that.
            let issued: Int64? = resource.tree["issued"]?.string.flatMap { DateInterval($0)?.upper }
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

    private func subject(of observation: Resource) throws -> String {
        let reference = observation.tree["subject"] ?? .null
        let patients = try patientRecords.patients(named: reference).sorted().joined(separator: ",")
        let named = reference["reference"] ?? reference["identifier"] ?? reference
        return patients.isEmpty ? String(decoding: named.serialized(), as: UTF8.self) : patients
    }
}

extension TimeSpan {
    /// The end, or the start of an open period, which must not hide every later result.
    var lastKnown: Int64 { upper == .max ? lower : upper }
}
