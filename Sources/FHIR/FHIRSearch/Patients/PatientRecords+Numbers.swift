import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// Links NHS numbers to Patients.
extension PatientRecords {
    /// Patients with one identifier that are examined. With more, a number belongs to none of them.
    private static let claimantsMax = 100
    /// In revisions.
    private static let queriedLagMax: Int64 = 256

    func isHeld(_ number: String, by ids: Set<String>?) throws -> Bool {
        try ids.map { try !holders(of: number).isDisjoint(with: $0) } ?? true
    }

    /// The ids of the Patients to whom the resources that are filed by this number belong.
    ///
    /// The Patient whose id is the number comes first, because the registry assigned it. Several Patients share a number only
    /// if they are the same person: otherwise one of them has it in error, and would get the other's record.
    func holders(of number: String) throws -> Set<String> {
        if let known = holdersByNumber[number] { return known }
        let isID = NHSNumber.isValid(number)
        let registered = isID ? try patient(number) : nil
        let listed = try patients(withIdentifier: "\(NHSNumber.system)|\(number)")
        let claimants = listed.filter { patient in
            PatientIdentity.successorLink(in: patient.tree) == nil
        }
        var holders: Set<String> = []
        if let registered {
            let same = claimants.filter {
                $0.key.id != number && Self.isSamePerson($0.tree, registered.tree)
            }
            holders = Set(same.map(\.key.id)).union([number])
        } else if let first = claimants.first {
            if listed.count < Self.claimantsMax,
                claimants.dropFirst().allSatisfy({ Self.isSamePerson($0.tree, first.tree) })
            {
                holders = Set(claimants.map(\.key.id))
            } else if isID, try followsRegistry() {
                // The registry's Patient has that id, although the base has no copy of it.
                holders = [number]
            }
        } else if listed.count == 1 {
            holders = [listed[0].key.id]
        } else {
            let deleted: [String] = try deletedHolders(of: number, like: nil)
            holders = Set(deleted).union(isID ? [number] : [])
        }
        if let live = registered ?? claimants.first, holders.contains(live.key.id), isID,
            try hasRegisteredPatients()
        {
            holders.formUnion(try deletedHolders(of: number, like: live.tree))
        }
        holdersByNumber[number] = holders
        return holders
    }

    /// The deleted Patients that still hold a number. As with live ones, several must be the same person, which only their
    /// history can show.
    ///
    /// - Parameter live: a Patient that holds the number now.
    private func deletedHolders(of number: String, like live: JSONObject?) throws -> [String] {
        let deleted: [String] = try formerClaimants(of: number).filter {
            try patient($0) == nil && numbers(ofDeleted: $0).contains(number)
        }
        guard deleted.count > (live == nil ? 1 : 0) else { return deleted }
        let trees: [JSONObject] = try deleted.map { id in
            try newest { try $0.lastContent(at: "Patient/\(id)") }?.tree ?? JSONObject()
        }
        let same: [String] = zip(deleted, trees).filter { Self.isSamePerson($1, live ?? trees[0]) }
            .map(\.0)
        return live != nil || same == deleted ? same : []
    }

    /// The NHS numbers by which resources are filed under the patient.
    func numbers(of id: String) throws -> Set<String> {
        if let known = numbersByPatient[id] { return known }
        let numbers = try claimedNumbers(of: id).filter { try holders(of: $0).contains(id) }
        numbersByPatient[id] = numbers
        return numbers
    }

    /// Whether the Patient has an NHS number that does not count, because a different person has it too.
    package func hasDisputedNumber(_ id: String) throws -> Bool {
        guard try isBareNumber(id) else { return try claimedNumbers(of: id) != numbers(of: id) }
        return try lacksCopy(ofNumber: id)
            && !patients(withIdentifier: "\(NHSNumber.system)|\(id)").isEmpty
    }

    func claimedNumbers(of id: String) throws -> Set<String> {
        let patient = try patient(id)
        return try (patient.map { PatientMentions.numbers(of: $0.tree) } ?? numbers(ofDeleted: id))
            .union(NHSNumber.isValid(id) ? [id] : [])
    }

    /// Matches the references that name one of the patients by NHS number.
    func numberTest(_ parser: ValueParser, _ ids: some Collection<String>) throws -> ValueTest {
        let numbers = Set(try ids.flatMap(numbers(of:)))
        let bare: Set<String> = try numbers.filter { try !ids.contains($0) && isBareNumber($0) }
        return ValueTest(
            matches: { [unowned self] in
                logicalNumber($0).map(numbers.contains) == true
                    || !bare.isEmpty && localPatient($0).map(bare.contains) == true
            }, filters: try filters(naming: numbers, literals: bare, parser))
    }

    static func query(for terms: [IndexTerm], limit: Int) -> RecordQuery {
        let matches: [TermMatch] = terms.map { TermMatch(name: $0.name, values: .exact($0.value)) }
        return RecordQuery(clauses: [RecordQuery.Clause(anyOf: matches)], limit: limit)
    }

    /// In the view's own partition. It reads the record terms, which exist even while the search index is being built.
    private func ownPatients(withNumbers numbers: [String]) throws -> [Bytes] {
        let terms: [IndexTerm] = numbers.map(RecordTerms.nhsNumber)
        try view.state?.watch(prefix: Bytes("Patient/".utf8)) { patient in
            patient.record.terms.contains(where: terms.contains)
        }
        var (own, rest): ([Record], RecordQuery) = (
            [], Self.query(for: terms, limit: Self.claimantsMax)
        )
        // A query of the past reads all changes since, which a view that is far behind does only once.
        let isFarBehind: Bool =
            view.presentReader.map {
                $0.revision.rawValue - $0.completeRevision.rawValue > Self.queriedLagMax
            } == true && view.isIndexed
        let reader: RecordReader? = isFarBehind ? view.presentReader?.latest : view.presentReader
        // A page can end early if the records are very large.
        while let page = try reader?.query(rest) {
            own += page.records
            (rest.after, rest.limit) = (page.next, Self.claimantsMax - own.count)
            guard page.next != nil, rest.limit > 0 else { break }
            try view.charge(page.keysRead)
        }
        guard isFarBehind else { return own.map(\.key) }
        let replaced: [IndexTerm: [Bytes]] =
            try replacedPatients
            ?? view.unindexedWithoutOutline(prefix: Bytes("Patient/".utf8)).reduce(into: [:]) {
                found, hit in
                for term in try hit.stored(in: view).record.terms {
                    found[term, default: []].append(hit.key)
                }
            }
        replacedPatients = replaced
        let unchanged: [Record] = own.filter { $0.modRevision <= view.cut.revision(of: $0.key) }
        return Set(unchanged.map(\.key) + terms.flatMap { replaced[$0] ?? [] }).sorted {
            $0.lexicographicallyPrecedes($1)
        }
    }

    /// In the view's own partition, by the search index.
    private func ownPatients(withIdentifier token: String) throws -> [Bytes] {
        try newest { view in
            guard let reader = view.ownReader,
                let criterion = try view.criterion("identifier", token, of: "Patient")
            else { return [] }
            var hits: [Hit] = try view.unindexed(
                prefix: Bytes("Patient/".utf8), having: criterion.clauses)
            let most: Int = hits.count + Self.claimantsMax
            for filter in criterion.filters ?? [] where view.isIndexed {
                try view.chargeSeek()
                let postings = try reader.postings(in: filter.range)
                while hits.count < most, let position = try postings.next()?.position {
                    hits.append(Hit(try reader.derivedEntry(at: position), at: position))
                }
            }
            let matches: [Hit] = try hits.filter {
                try criterion.matches(Subject($0.stored(in: view)))
            }
            return Set(matches.map(\.key)).sorted { $0.lexicographicallyPrecedes($1) }
        }
    }

    /// - Parameter token: as in a search. A malformed one matches nothing, and so does one without a value.
    func patients(withIdentifier token: String) throws -> [Resource] {
        if try hasNoPatients() { return [] }
        let tokens: [[String]] = SearchValue.split(token, at: ",").map {
            SearchValue.split($0, at: "|").map(SearchValue.unescape)
        }
        guard tokens.count <= view.limits.valuesMax, !token.utf8.contains(0),
            tokens.allSatisfy({ $0.count <= 2 && $0.last != "" })
        else { return [] }
        let own: [Bytes] =
            try tokens.allSatisfy { $0.dropLast() == [NHSNumber.system] }
            ? ownPatients(withNumbers: tokens.compactMap(\.last))
            : ownPatients(withIdentifier: token)
        let found: [Resource] = try own.compactMap { (key: Bytes) throws -> Resource? in
            guard let name = ResourceKey(key), name.type == "Patient" else { return nil }
            if let known = patientsByID[name.id] { return known }
            return try current(key)
        }
        guard !view.traits.isAllLocal else { return found }
        let number = String(token.trimmingPrefix(NHSNumber.system + "|"))
        let names: Set<String>? = number != token && ResourceID.isValid(number) ? [number] : nil
        return try found
            + (view.foreignResources(
                .patients(identifier: token), in: view.holders(named: names, of: ["Patient"])) ?? [])
    }

    /// The ids of the Patients whose present NHS number this is, without those that another has replaced.
    func holders(ofNumber number: String) throws -> [String] {
        let found = try patients(withIdentifier: "\(NHSNumber.system)|\(number)")
        // The list may be cut, so a filter could leave a false single holder.
        guard found.count < Self.claimantsMax else { return found.map(\.key.id) }
        // The Patient whose id is the number may be another person.
        let plausible = try patient(number).map { _ in
            try holders(of: number)
        }
        return found.filter { patient in
            Self.presentNumbers(of: patient.tree) == [number]
                && PatientIdentity.successorLink(in: patient.tree) == nil
                && plausible?.contains(patient.key.id) != false
        }.map(\.key.id)
    }

    static func presentNumbers(of patient: JSONObject) -> Set<String> {
        let present: [JSONValue] = (patient["identifier"]?.array ?? []).filter {
            $0["use"]?.string != "old" && $0["period"]?["end"] == nil
        }
        return PatientMentions.numbers(of: JSONObject(["identifier": .array(present)]))
    }

    /// The valid ones, other than the Patient's id.
    package static func presentNumbers(besideIDOf patient: JSONObject) -> Set<String> {
        presentNumbers(of: patient).filter { $0 != patient["id"]?.string && NHSNumber.isValid($0) }
    }

    /// The birth date and the first name agree. Twins share all but the given names.
    static func isSamePerson(_ a: JSONObject, _ b: JSONObject) -> Bool {
        func name(_ patient: JSONObject) -> [Bytes] {
            let name = patient["name"]?.array?.first
            return ([name?["family"]] + (name?["given"]?.array ?? [])).compactMap { $0?.string }
                .map { StringFolding.fold($0) }
        }
        return a["birthDate"] != nil && a["birthDate"] == b["birthDate"]
            && !name(a).isEmpty && name(a) == name(b)
    }
}
