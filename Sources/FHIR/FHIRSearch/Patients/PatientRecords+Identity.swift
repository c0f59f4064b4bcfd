import FHIRCore
import FHIRPath
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// Resolves ids and NHS numbers to people.
extension PatientRecords {
    static let cachedPatientsMax = 256
    /// For more patients, listing the base's merges is cheaper than looking for each one's.
    private static let resolvedSinglyMax = 100

    /// The newest version of a Patient, without confinement.
    package func patient(_ id: String) throws -> Resource? {
        if try hasNoPatients() {
            view.checkForReview(SearchView.patientKey(id))
            return nil
        }
        if let known = patientsByID[id] { return known }
        let found = try current(SearchView.patientKey(id), form: .index)
        if found == nil { view.checkForReview(SearchView.patientKey(id)) }
        remember(found, as: id)
        return found
    }

    /// Saves `patient` from reading a Patient again that a search of the view has returned.
    func remember(found patient: Resource) {
        guard view.traits.isAllLocal, view.state == nil, view.screen == nil, view.isCurrent else {
            return
        }
        remember(patient, as: patient.key.id)
    }

    private func remember(_ patient: Resource?, as id: String) {
        if patientsByID.count >= Self.cachedPatientsMax { patientsByID = SmallCache() }
        patientsByID.set(patient, for: id)
    }

    /// What the registry knows of a number; nil if it does not hold it.
    package func identity(ofNumber number: String) throws -> PatientIdentity? {
        guard NHSNumber.isValid(number) else { return nil }
        guard let registry = view.registry, try followsRegistry() else {
            return try identity(ofPatient: number)
        }
        let found: PatientIdentity? = registry.identity(of: number)
        if found?.isInvalidated == true { view.hasMetInvalidated = true }
        return found
    }

    /// Of the registry's Patients, which the lookup of the identity has read. Empty if that is in a base which sends none.
    package func details(of identity: PatientIdentity?) throws -> [CrossCheck.Details] {
        guard let registry = view.registry else {
            return try identity?.ids.compactMap { try patient($0).map(CrossCheck.Details.init) }
                ?? []
        }
        registry.wantsDetails = true
        return identity?.sentDetails ?? []
    }

    /// Whether the registry has invalidated this NHS number, or the only ones of the Patient with this id.
    package func isInvalidated(_ name: String) throws -> Bool {
        let numbers: Set<String> = NHSNumber.isValid(name) ? [name] : try numbers(of: name)
        let people: [PatientIdentity] = try numbers.compactMap {
            try identity(ofNumber: $0) ?? (view.registry == nil ? nil : identity(ofPatient: $0))
        }
        return !people.isEmpty && people.count == numbers.count
            && people.allSatisfy(\.isInvalidated)
    }

    /// By the Patients and identity records of this base; nil if it has neither.
    package func identity(ofPatient id: String) throws -> PatientIdentity? {
        if let stored = try storedIdentity(ofPatient: id) {
            return try applyingHolds(to: stored, of: id)
        }
        // A recovery may have undone the registration as well as the restriction.
        guard view.holdReads != nil,
            try view.holds(on: SearchView.patientKey(id)).reasons.restriction > .unrestricted
        else { return nil }
        return try applyingHolds(to: PatientIdentity([.init(id: id, facts: JSONObject())]), of: id)
    }

    /// The Patient with this id, or else the facts that it has left.
    func source(_ id: String) throws -> PatientIdentity.Source? {
        if let found = try patient(id) { return PatientIdentity.Source(found, view.serviceTerms) }
        return try remainingFacts(of: id).map { PatientIdentity.Source(id: id, facts: $0) }
    }

    /// Without recovery holds.
    func storedIdentity(ofPatient id: String) throws -> PatientIdentity? {
        if let known = identitiesByPatient[id] { return known }
        let plan = view.plan
        defer { view.plan = plan }
        guard var records = try source(id).map({ [$0] }) else { return nil }
        func isNew(_ id: String) -> Bool { !records.contains { $0.id == id } }
        while records.count <= PatientIdentity.linksMax,
            let next = PatientIdentity.successor(of: records[0].members), isNew(next),
            let found = try source(next)
        {
            records.insert(found, at: 0)
        }
        var number = 0
        while number < records.count {
            let earlier: [PatientIdentity.Source] = try sources(mergedInto: records[number].id)
            if !earlier.isEmpty { records += earlier.filter { isNew($0.id) } }
            number += 1
            guard records.count <= PatientIdentity.recordsMax else {
                throw PatientIdentity.tooManyRecords
            }
        }
        if records.count > 2 { records[1...].sort { $0.id < $1.id } }
        let identity = PatientIdentity(records)
        if identity.isInvalidated { view.hasMetInvalidated = true }
        identitiesByPatient.set(identity, for: id)
        return identity
    }

    /// The ids, with those of the Patients that a merge, here or in the registry, has made the same people.
    package func linked(to ids: Set<String>) throws -> Set<String> {
        guard ids.count > Self.resolvedSinglyMax, let merged = try possiblyMerged(among: ids),
            merged.count < ids.count
        else { return try ids.reduce(into: ids) { $0.formUnion(try linked(to: $1)) } }
        let people = try merged.map { try linked(to: $0) }
        return people.filter { !$0.isDisjoint(with: ids) }.reduce(into: ids) { $0.formUnion($1) }
    }

    /// The base's superseded Patients, and the ids that the registry may have merged; nil if they are many.
    private func possiblyMerged(among ids: Set<String>) throws -> [String]? {
        func few(_ criterion: (SearchView) throws -> Criterion?) throws -> [String]? {
            try newest { view in try criterion(view).flatMap { try view.findFew("Patient", $0) } }?
                .compactMap { ResourceKey($0.key)?.id }
        }
        guard let live = try few({ _ in Self.superseded(by: nil) }) else { return nil }
        let prefix: Bytes = IdentityRecord.mergedPrefix
        let listed: [String] = try newest {
            try ServerRecords(under: prefix, limit: ids.count, in: $0).records
        }.map { String(decoding: $0.key.dropFirst(prefix.count), as: UTF8.self) }
        let superseded: [String] = Set(live + listed).sorted()
        guard try followsRegistry() else { return superseded }
        return try few { try $0.criterion("identifier", NHSNumber.system + "|", of: "Patient") }
            .map { superseded + $0.filter(ids.contains) + ids.filter { NHSNumber.isValid($0) } }
    }

    package func linked(to id: String) throws -> Set<String> {
        let own = try identity(ofPatient: id)?.ids ?? [id]
        var all = Set(own)
        for number in try isBareNumber(id) ? [id] : own.flatMap(numbers(of:)) {
            let person: PatientIdentity? = try identity(ofNumber: number)
            // The Patients that hold a number are copies of one Patient of the registry.
            guard try person?.ids.count ?? 1 > 1 || NHSNumber.isValid(number) && followsRegistry()
            else { continue }
            for holder in try (person?.numbers ?? [number]).flatMap({ try holders(of: $0) }) {
                all.formUnion(try identity(ofPatient: holder)?.ids ?? [holder])
            }
        }
        return all
    }

    /// For a client that asks for the changes since a time; nil unless a merge may have added older records since then.
    ///
    /// - Parameter since: microseconds since 1970.
    package func mergeWarning(for ids: Set<String>, since: Int64) throws -> String? {
        for id in try linked(to: ids).subtracting(ids) {
            // The time of a merge in another base is not known.
            let records: [Record] = try (identity(ofPatient: id)?.ids ?? []).dropFirst().compactMap
            { id in
                try patient(id)?.record ?? newest { try $0.record(IdentityRecord.key(id)) }
            }
            let people: [PatientIdentity] = try claimedNumbers(of: id).compactMap(
                identity(ofNumber:))
            if records.isEmpty && people.contains(where: { $0.ids.count > 1 })
                || records.contains(where: { $0.timestamp.microseconds >= since })
            {
                return
                    "A merge may have added older records to a patient since that time. Repeat the request without _since"
            }
        }
        return nil
    }

    /// The NHS numbers that merges have linked to this one, without itself.
    package func otherNumbers(of number: String) throws -> Set<String> {
        let ids = try holders(of: number)
        let all = try linked(to: ids)
        return all == ids ? [] : Set(try all.flatMap(numbers(of:))).subtracting([number])
    }

    /// The strictest restriction of the people with these ids or NHS numbers. A disputed number counts for each claimant.
    package func restriction(ids: Set<String>, numbers given: Set<String>) throws
        -> Demographics.Confidentiality
    {
        let claimants = try given.flatMap { number -> [String] in
            let found = try holders(of: number)
            return try found.isEmpty || lacksCopy(ofNumber: number)
                ? patients(withIdentifier: "\(NHSNumber.system)|\(number)").map(\.key.id)
                : Array(found)
        }
        var people = try ids.union(claimants + given.flatMap(formerClaimants(of:))).compactMap(
            identity(ofPatient:))
        var numbers = try given.union(ids.union(people.flatMap(\.ids)).flatMap(claimedNumbers(of:)))
        // Deleting a copy of a Patient must not uncover the relatives that refer to it.
        for id in ids where try !NHSNumber.isValid(id) && patient(id) == nil {
            let last: Resource? = try newest { try $0.lastContent(at: "Patient/\(id)") }
            numbers.formUnion(last.map { PatientMentions.numbers(of: $0.tree) } ?? [])
        }
        people += try numbers.compactMap(identity(ofNumber:))
        return people.map(\.restriction).max() ?? .unrestricted
    }

    /// The Patients for which a token with this NHS number may stand. A former number leads to the survivor.
    package func patients(ofToken number: String) throws -> Set<String> {
        // The records under an invalidated number may be another person's.
        if try followsRegistry(), try identity(ofNumber: number)?.isInvalidated == true {
            return []
        }
        let present = try holders(ofNumber: number)
        guard present.isEmpty else { return Set(present) }
        var found = Set(try (identity(ofNumber: number)?.numbers ?? []).flatMap(holders(ofNumber:)))
        for id in try holders(of: number) where found.isEmpty {
            guard try patient(id).map({ Self.presentNumbers(of: $0.tree) }) == [number],
                let person = try identity(ofPatient: id), person.current != id,
                !person.isInvalidated
            else { continue }
            found = [person.current]
        }
        // The base needs no Patient, since its records can name the number.
        if found.count != 1, let person = try identity(ofNumber: number),
            try standsAlone(person.current)
        {
            found = [person.current]
        }
        guard found.isEmpty else { return found }
        // A merged Patient's token stands for the survivor.
        let deleted: [PatientIdentity] = try deletedLocalPatients(holding: number).map {
            try identity(ofPatient: $0) ?? PatientIdentity([.init(id: $0, facts: JSONObject())])
        }
        return Set(deleted.filter { !$0.isInvalidated }.map(\.current))
    }

    /// The Patients whose `replaced-by` links lead to the id, which need not exist.
    package func predecessors(of id: String) throws -> [Resource] {
        try sources(mergedInto: id).compactMap { try patient($0.id) }
    }

    private func sources(mergedInto id: String) throws -> [PatientIdentity.Source] {
        let found: FoundIdentity = try identityRecord(id)
        if found.isComplete, found.record.replaces.isEmpty { return [] }
        var sources: [PatientIdentity.Source] =
            try found.isComplete
            ? []
            : newest { try Self.linking(to: id, in: $0) }.map {
                PatientIdentity.Source($0, view.serviceTerms)
            }
        for name in found.record.replaces.sorted() where !sources.contains(where: { $0.id == name })
        {
            // The partitions of a restored base may be from different moments.
            if let source = try source(name), PatientIdentity.successor(of: source.members) == id {
                sources.append(source)
            }
        }
        return sources
    }

    /// By the search index, for a base that may lack identity records.
    private static func linking(to id: String, in view: SearchView) throws -> [Resource] {
        guard try view.mayHaveLink(toPatient: id) else { return [] }
        var named = Self.superseded(by: id)
        let (parser, target) = (view.parser(Self.link), LocalReference(type: "Patient", id: id))
        named.filters = parser.relative(target).inexact.filters
        if NHSNumber.isValid(id) {
            named.filters? +=
                parser.token(system: nil, code: id, ofReference: true).inexact.filters ?? []
            named.filters?.append(.exact(ResourceLink.term(target.key), isExact: false))
        }
        named.names = [id]
        // The second keeps out the other resources that have the patient's URL.
        return try view.findAll("Patient", [named, Self.superseded(by: nil)]).map {
            try $0.resource(in: view)
        }
    }

    static let link = Parameter.standard("link", of: "Patient")!

    /// - Parameter id: nil for any.
    private static func superseded(by id: String?) -> Criterion {
        Criterion(
            matches: { subject in
                subject.node.json.object.flatMap(PatientIdentity.successor).map {
                    id == nil || $0 == id
                } ?? false
            }, filters: [.prefix(link.id, isExact: false)])
    }
}
