import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Decides whether the Patients that a write joins look like one person (docs/reference/patient-record.md, "Merging").
///
/// A detail that either record lacks is not compared.
struct MergeComparison: Sendable {
    /// Without case, accents and punctuation. An absent part is empty.
    private struct Name {
        var family: Bytes
        var given: Bytes
    }

    /// Further names of a Patient are not compared, which bounds the work.
    private static let namesMax: Int = 32

    /// The elements that differ.
    private var differences: Set<String> = []
    /// A mistyped date or a new family name does not explain the differences.
    private(set) var areStrangers = false

    /// - Parameters: some versions of each record, all of which must agree.
    init(_ sources: [JSONObject], _ targets: [JSONObject]) {
        for source in sources {
            for target in targets { compare(source, target) }
        }
    }

    /// Returns the other records of a Patient's person, which a merge joins too. A Patient without details would otherwise
    /// be a bridge between any two people. They get the Patient's death, which only a survivor records.
    static func merged(with id: String, _ patient: JSONObject, in view: SearchView) throws
        -> [JSONObject]
    {
        let ids: [String] = try view.patientRecords.identity(ofPatient: id)?.ids ?? []
        return try ids.filter { $0 != id }.compactMap(view.patientRecords.patient).map {
            var tree: JSONObject = $0.tree
            for name in ["deceasedBoolean", "deceasedDateTime"] { tree[name] = patient[name] }
            return tree
        }
    }

    /// - Parameter override: the request's reason for joining strangers.
    /// - Throws: `brokenRule` for strangers, unless there is a reason or this is a sandbox.
    func warnings(override: String?, in db: Database) throws(FHIRFailure) -> [String] {
        if let override, areStrangers,
            override.utf8.count > 200 || override.count(where: \.isLetter) < 2
        {
            throw FHIRFailure(
                .invalidRequest, .value,
                "X-Merge-Override must state the reason, in 2 letters to 200 bytes")
        }
        guard !areStrangers || override != nil || db.settings.isSandbox else {
            throw PatientMerge.refusal(
                "The Patients differ in \(differences.sorted().joined(separator: ", ")), so they may be two people. "
                    + "Correct the wrong record. If you know that they are one person, send the reason in the header X-Merge-Override, which is audited"
            )
        }
        return differences.sorted().map {
            "The Patients differ in \($0). Check that they are one person"
        }
    }

    private mutating func compare(_ old: JSONObject, _ new: JSONObject) {
        var found: Set<String> = Set(["gender", "multipleBirthInteger"]).filter { name in
            [old[name], new[name]].allSatisfy { $0 != nil && $0 != "unknown" }
                && old[name] != new[name]
        }
        if PatientIdentity.isDead(old), !PatientIdentity.isDead(new) { found.insert("deceased") }
        let dates: [[Substring]] = [old, new].map {
            ($0["birthDate"]?.string ?? "").split(separator: "-")
        }
        let wrongParts: Int = zip(dates[0], dates[1]).count { $0 != $1 }
        if wrongParts > 0 { found.insert("birthDate") }
        let theirs: [Name] = Self.names(of: new)
        let pairs: [(Name, Name)] = Self.names(of: old).flatMap { own in theirs.map { (own, $0) } }
        func agree(_ a: Bytes, _ b: Bytes) -> Bool { a.isEmpty || b.isEmpty || a == b }
        if !pairs.isEmpty,
            !pairs.contains(where: { agree($0.family, $1.family) && agree($0.given, $1.given) })
        {
            found.insert("name")
        }
        differences.formUnion(found)
        let sameGiven: [(Name, Name)] = pairs.filter { !$0.given.isEmpty && $0.given == $1.given }
        let hasWholeDates: Bool = dates.allSatisfy { $0.count == 3 }
        let isRenamed: Bool = found == ["name"] && hasWholeDates && !sameGiven.isEmpty
        // Another year is left out, because a child may have its parent's name.
        let isMistyped: Bool =
            found == ["birthDate"] && hasWholeDates && dates[0][0] == dates[1][0]
            && (wrongParts == 1 || dates[0][1] == dates[1][2] && dates[0][2] == dates[1][1])
            && sameGiven.contains { !$0.family.isEmpty && $0.family == $1.family }
        if !found.isEmpty, !isRenamed, !isMistyped { areStrangers = true }
    }

    private static func names(of patient: JSONObject) -> [Name] {
        func plain(_ text: String?) -> Bytes {
            StringFolding.fold((text ?? "").filter { $0.isLetter || $0.isNumber })
        }
        return (patient["name"]?.array ?? []).prefix(namesMax).map { name -> Name in
            let isText: Bool = name["family"] == nil && name["given"] == nil
            let first: JSONValue? = isText ? name["text"] : name["given"]?.array?.first
            let words: [String] = (first?.string ?? "").split(separator: " ").map(String.init)
            return Name(
                family: plain(isText ? words.last : name["family"]?.string),
                given: plain(words.first))
        }.filter { !$0.family.isEmpty || !$0.given.isEmpty }
    }
}

extension MergeComparison {
    /// Compares the Patients that a client joins without `$merge`: by a new link, or by creating the target of a stored one.
    ///
    /// - Parameter stored: the versions that the resources replace, with at least their links.
    static func check(_ writes: inout WriteSet, stored: [Bytes: JSONObject], in db: Database)
        async throws(FHIRFailure)
    {
        guard writes.isFromClient, !writes.isMerge else { return }
        let patients: [KeptResource] = writes.resources.filter { $0.type == "Patient" }
        let linking: [KeptResource] = patients.filter {
            let next: String? = PatientIdentity.successor(of: $0.tree)
            return next != nil && next != stored[$0.key].flatMap(PatientIdentity.successor)
        }
        let created: [KeptResource] = patients.filter {
            $0.method == .put && !$0.hasNewID && stored[$0.key] == nil
        }
        let written: [String: JSONObject] = Dictionary(patients.map { ($0.id, $0.tree) }) { $1 }
        var earlier: [String: [[JSONObject]]] = [:]
        do throws(FHIRFailure) {
            earlier = try await earlierLinks(to: created, written, in: db)
        } catch {
            // Nearly no new Patient has such a link, so a failed lookup must not stop a registration.
            for patient in created {
                writes.warnings[patient.key] =
                    "The Patients that may be merged into this one were not compared with it"
            }
        }
        var found: [(KeptResource, MergeComparison)] = created.flatMap { target in
            let people: [[JSONObject]] = earlier[target.id] ?? []
            return people.indices.map {
                (target, MergeComparison(people[$0], [target.tree] + beside(people[..<$0])))
            }
        }
        if !linking.isEmpty {
            let (compared, fence) = try await db.asServer(.writeCheck).withView { [earlier] view in
                try (
                    comparisons(of: linking, written, earlier, in: view),
                    view.record(PatientMerge.fenceKey)
                )
            }
            found += zip(linking, compared)
            writes.compares += Precondition(unchanged: fence).compares(PatientMerge.fenceKey)
            writes.records.append(PutRequest(key: PatientMerge.fenceKey, value: []))
        }
        for (patient, comparison) in found where !comparison.differences.isEmpty {
            do {
                writes.warnings[patient.key] = try
                    (comparison.warnings(override: writes.mergeOverride, in: db)
                    + [writes.warnings[patient.key]].compactMap(\.self)).joined(separator: ". ")
            } catch { throw patient.located(FHIRFailure(wrapping: error)) }
            if comparison.areStrangers { writes.joinsStrangers = true }
        }
    }

    /// Other records that join the same survivor. Only the survivor's death is compared, so they count as dead.
    private static func beside(_ people: some Sequence<[JSONObject]>) -> [JSONObject] {
        people.joined().map {
            var tree: JSONObject = $0
            tree["deceasedBoolean"] = true
            return tree
        }
    }

    /// Compares each source with all the records that it joins, also those that the same write brings.
    ///
    /// The stored versions count too, because a write may replace a record's details with only its link.
    private static func comparisons(
        of linking: [KeptResource], _ written: [String: JSONObject],
        _ earlier: [String: [[JSONObject]]], in view: SearchView
    ) throws -> [MergeComparison] {
        var joining: [String?: [[JSONObject]]] = [:]
        return try linking.map { source in
            var (targets, last): ([JSONObject], JSONObject?) = ([], source.tree)
            var survivor: String?
            for _ in 0..<PatientIdentity.linksMax {
                guard let id = last.flatMap(PatientIdentity.successor), id != source.id else {
                    break
                }
                let versions: [JSONObject?] = [
                    try view.lastContent(of: KeptResource.key("Patient", id)), written[id],
                ]
                targets += versions.compactMap(\.self) + beside(earlier[id] ?? [])
                (last, survivor) = (versions[1] ?? versions[0], id)
            }
            if let survivor, let last { targets += try merged(with: survivor, last, in: view) }
            var sources: [JSONObject] = [source.tree] + (earlier[source.id] ?? []).joined()
            if let stored = try view.lastContent(of: source.key) {
                sources.append(stored)
                // A source that changes its link leaves its former survivor behind.
                if PatientIdentity.successor(of: stored) == nil {
                    sources += try merged(with: source.id, stored, in: view)
                }
            }
            let others: [[JSONObject]] = joining[survivor] ?? []
            guard others.count < PatientIdentity.recordsMax else {
                throw PatientMerge.tooManyRecords
            }
            joining[survivor] = others + [sources]
            return MergeComparison(sources, targets + beside(others))
        }
    }

    /// By the id of a created Patient: the records of each person who has a stored link to it.
    private static func earlierLinks(
        to created: [KeptResource], _ written: [String: JSONObject], in db: Database
    ) async throws(FHIRFailure) -> [String: [[JSONObject]]] {
        guard !created.isEmpty else { return [:] }
        return try await db.asServer(.writeCheck).withView(linearizable: false) { view in
            // Without the index, each new Patient would cost a read of all others.
            guard view.isIndexed || !view.traits.isAllLocal else { return [:] }
            return try created.reduce(into: [:]) { found, target in
                let kept: [Resource] = try view.patientRecords.predecessors(of: target.id).filter {
                    PatientIdentity.successor(of: written[$0.key.id] ?? $0.tree) == target.id
                }
                // With more, the person has too many records to be read.
                found[target.id] = try kept.prefix(PatientIdentity.recordsMax).map {
                    try [$0.tree] + merged(with: $0.key.id, $0.tree, in: view)
                }
            }
        }
    }
}
