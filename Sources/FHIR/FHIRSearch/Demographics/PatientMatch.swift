import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// `Patient/$match`: grades stored Patients against a description, with the name scoring of demographic traces.
package struct PatientMatch: Sendable {
    package enum Grade: String, Sendable { case certain, probable, possible }

    package struct Candidate: Sendable {
        package var patient: Resource
        package var grade: Grade
        fileprivate var likeness: Double

        /// Each grade has a band of its own.
        package var score: Double {
            switch grade {
            case .certain: 1
            case .probable: 0.7 + 0.25 * likeness
            case .possible: 0.1 + 0.5 * likeness
            }
        }
    }

    private static let itemsMax = 20
    private static let nameBytesMax = 200
    /// With more, the seeks would cost more than reading everyone who was born on the date.
    private static let soundFiltersMax = 2_000
    private static let conflictFactor = 0.8

    private let wanted: Demographics
    private let birthDate: String?
    private let birthOrder: JSONValue?
    private let identifiers: [String: Set<String>]
    /// By system, the values to search for.
    private var spellings: [String: Set<String>] = [:]
    /// As search values.
    private let families: [String]
    /// One for each name.
    private let traces: [Trace]

    package init(_ patient: JSONObject) throws(SearchError) {
        // A label would hide the address, and only stored patients need that.
        var unlabelled = patient
        unlabelled["meta"] = nil
        wanted = Demographics(unlabelled)
        birthDate = patient["birthDate"]?.string
        birthOrder = patient["multipleBirthInteger"]
        identifiers = Self.identifiers(of: patient)
        let listed = patient["identifier"]?.array ?? []
        let counts: [Int] = [
            listed.count, wanted.names.count, wanted.postcodes.count, wanted.phones.count,
            wanted.emails.count,
        ]
        guard (counts + wanted.names.map(\.given.count)).allSatisfy({ $0 <= Self.itemsMax }) else {
            throw SearchError(
                .tooCostly,
                "$match takes at most \(Self.itemsMax) identifiers, names, given names, addresses and contacts each"
            )
        }
        guard listed.allSatisfy({ $0["system"]?.string != nil && $0["value"]?.string != nil })
        else {
            throw SearchError(.invalid, "$match needs the system and value of each identifier")
        }
        guard
            wanted.names.flatMap({ $0.given + [$0.family] }).allSatisfy({
                $0.count <= Self.nameBytesMax
            })
        else {
            throw SearchError(
                .invalid, "$match takes at most \(Self.nameBytesMax) bytes in a part of a name")
        }
        guard wanted.names.allSatisfy({ !$0.family.isEmpty }) else {
            throw SearchError(.invalid, "$match needs the family of each name")
        }
        guard birthDate == nil || birthDate?.utf8.count == 10 && wanted.birth != nil else {
            throw SearchError(.invalid, "$match needs a whole birthDate, such as 1980-03-01")
        }
        guard !identifiers.isEmpty || birthDate != nil && !wanted.names.isEmpty else {
            throw SearchError(.invalid, "$match needs an identifier, or a name and a birthDate")
        }
        traces = wanted.names.map { name in
            var trace = Trace(birth: Trace.allDays)
            (trace.family, trace.given, trace.isFuzzy) = (name.family, name.given, true)
            trace.acceptsInitials = true
            return trace
        }
        let names: [String] = (patient["name"]?.array ?? []).compactMap { $0["family"]?.string }
        families = names.map {
            String($0.drop { !$0.isLetter }.prefix { $0.isLetter || "'’".contains($0) })
        }.filter { !$0.isEmpty }
        for identifier in listed {
            let system = identifier["system"]?.string ?? ""
            spellings[system, default: []].formUnion(
                EntryErrors.spellings(of: identifier["value"]?.string ?? "", system: system))
        }
    }

    package var hasMistypedNumber: Bool {
        identifiers[NHSNumber.system]?.allSatisfy(NHSNumber.isValid) == false
    }

    /// The best first.
    package func candidates(in view: SearchView) throws -> [Candidate] {
        var hits: [Hit] = []
        if !identifiers.isEmpty, let parameter = Parameter.standard("identifier", of: "Patient") {
            let tests: [ValueTest] = spellings.flatMap { system, values in
                values.map { view.parser(parameter).token(system: system, code: $0) }
            }
            hits = try view.findAll("Patient", [view.criterion(parameter, .any(of: tests))])
        }
        let dates: [String] = [birthDate, birthDate.flatMap(EntryErrors.swapped)].compactMap(\.self)
        if !dates.isEmpty, !traces.isEmpty {
            let identified = Set(hits.map(\.key))
            hits += try view.findAll("Patient", namesakes(bornOn: dates, view)).filter {
                !identified.contains($0.key)
            }
        }
        var (found, bytes): ([Candidate], Int) = ([], 0)
        let numbered = Set(
            (identifiers[NHSNumber.system] ?? []).map { Bytes("Patient/\($0)".utf8) }
        ).subtracting(hits.map(\.key))
        hits += try view.findAll("Patient", [.keys(numbered)])
        func add(_ hit: Hit) throws {
            guard let candidate = try graded(hit.resource(in: view), view) else { return }
            found.append(candidate)
            bytes += candidate.patient.record.value.count
            guard bytes <= view.limits.includedBytesMax else {
                throw SearchError(
                    .tooCostly, "$match has too many candidates. Give more of the name")
            }
        }
        try hits.forEach(add)
        // These dates have about 30 times as many patients, so they come last, and need the family name.
        if let birthDate, !families.isEmpty, !traces.isEmpty,
            found.allSatisfy({ $0.grade == .possible }),
            let named = try view.criterion("family", families.joined(separator: ","), of: "Patient")
        {
            let born = try namesakes(bornOn: EntryErrors.mistyped(birthDate), view)
            try view.findAll("Patient", [named] + born).forEach(add)
        }
        // Merged records are one candidate, with the best of their scores.
        found = Array(
            Dictionary(found.map { ($0.patient.key.id, $0) }) { $0.score < $1.score ? $1 : $0 }
                .values)
        if found.count(where: { $0.grade == .certain }) > 1 {
            for number in found.indices where found[number].grade == .certain {
                found[number].grade = .probable
            }
        }
        return found.sorted { ($1.score, $0.patient.key.id) < ($0.score, $1.patient.key.id) }
    }

    /// Criteria for the Patients who were born on one of the dates, and whose names may score.
    private func namesakes(bornOn dates: [String], _ view: SearchView) throws -> [Criterion] {
        let born = try view.criterion("birthdate", dates.joined(separator: ","), of: "Patient")
        let days: [Int] = dates.compactMap(Demographics.day)
        let filters: [TermFilter] =
            traces.flatMap { TraceTerms.soundFilters(for: $0, days: days) }
        let sounding: Criterion? =
            (1...Self.soundFiltersMax).contains(filters.count)
            ? Criterion(matches: { _ in true }, filters: filters) : nil
        return [sounding, born].compactMap(\.self)
    }

    private func graded(_ patient: Resource, _ view: SearchView) throws -> Candidate? {
        var stored = Demographics(patient.tree)
        // The traces judge names only.
        stored.birth = 0
        let parts: [Int] = [wanted, stored].map { $0.names.reduce(0) { $0 + 1 + $1.given.count } }
        try view.charge(SearchLimits.resourceWork * parts[0] * parts[1])
        let name: Double? =
            traces.isEmpty ? 1 : traces.compactMap { $0.score(of: stored, at: view.now) }.max()
        let held = Self.identifiers(of: patient.tree)
        // The registry keeps a patient under the NHS number, but any other id of ten digits may equal one by chance.
        let hasNumberAsID: Bool =
            held[NHSNumber.system] == nil
            && identifiers[NHSNumber.system]?.contains(patient.key.id) == true
        let comparable: [Bool] = held.compactMap { system, values in
            identifiers[system].map { !$0.isDisjoint(with: values) }
        }
        let sharesIdentifier = comparable.contains(true)
        // It makes a candidate, and still counts as a conflict.
        let hasLikeIdentifier = held.contains { system, values in
            !Set(values.map(EntryErrors.compact)).isDisjoint(
                with: (identifiers[system] ?? []).map(EntryErrors.compact))
        }
        guard
            sharesIdentifier || hasNumberAsID
                || name != nil && (!traces.isEmpty || hasLikeIdentifier)
        else {
            return nil
        }
        var survivor = patient
        if let person = try view.patientRecords.identity(ofPatient: patient.key.id) {
            if person.current != patient.key.id, !person.isInvalidated {
                survivor =
                    try view.resource(LocalReference(type: "Patient", id: person.current).key)
                    ?? patient
            }
            if person.restriction > stored.confidentiality {
                stored.confidentiality = person.restriction
                (stored.postcodes, stored.phones, stored.emails) = ([], [], [])
            }
        }
        let genders = Set([wanted.gender, stored.gender].compactMap(\.self)).subtracting(["unknown"]
        )
        let order: JSONValue? = patient.tree["multipleBirthInteger"]
        let isSibling: Bool = birthOrder != nil && order != nil && birthOrder != order
        let conflicts: [Bool] = [
            isSibling,
            name == nil, comparable.contains(false), genders.count > 1,
            birthDate != nil && birthDate != patient.tree["birthDate"]?.string,
            Self.isRetired(survivor.tree) || stored.confidentiality == .invalidated,
        ]
        // People move house, so these only lower the score where an identifier agrees.
        let changes: [Bool] = [
            (wanted.postcodes, stored.postcodes), (wanted.phones, stored.phones),
            (wanted.emails, stored.emails),
        ].map { own, other in
            // Those of a restricted patient are not compared, so they never agree.
            !own.isEmpty && (!other.isEmpty || stored.confidentiality != .unrestricted)
                && Set(own.map(\.value)).isDisjoint(with: other.map(\.value))
        }
        // Twins share all but their given names.
        let hasSameName = traces.contains {
            !$0.given.isEmpty && $0.score(of: stored, at: view.now) == 1
        }
        var grade = Grade.possible
        if !conflicts.contains(true) {
            if sharesIdentifier {
                grade = name == 1 ? .certain : .probable
            } else if hasSameName, !changes.contains(true) {
                grade = .probable
            }
        }
        let likeness: Double = (conflicts + changes + [!sharesIdentifier]).reduce(name ?? 0.5) {
            $1 ? $0 * Self.conflictFactor : $0
        }
        // The upper half of the band is for the same name, so that a patient who has moved ranks above a twin.
        let lift: Double = hasSameName || sharesIdentifier ? 1 : 0
        return Candidate(patient: survivor, grade: grade, likeness: (lift + likeness) / 2)
    }

    private static func isRetired(_ patient: JSONObject) -> Bool {
        patient["active"] == false
            || (patient["link"]?.array ?? []).contains { $0["type"] == "replaced-by" }
    }

    /// The values by system.
    private static func identifiers(of patient: JSONObject) -> [String: Set<String>] {
        var values: [String: Set<String>] = [:]
        for identifier in patient["identifier"]?.array ?? [] {
            guard let system = identifier["system"]?.string, let value = identifier["value"]?.string
            else { continue }
            values[system, default: []].insert(EntryErrors.canonical(value, system: system))
        }
        return values
    }
}
