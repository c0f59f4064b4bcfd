import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// Merges one Patient into another by a `replaced-by` link. It writes only the source.
package struct PatientMerge: Sendable {
    /// Each write of a new link compares and puts it, so that two cannot exceed a limit or join strangers together.
    static let fenceKey = Bytes("$fence/merge".utf8)

    package let source: String
    package let target: String
    package let isPreview: Bool
    let db: Database
    let base: String
    /// Returns false if a condition failed.
    let commit: @Sendable (WriteSet) async throws -> Bool
    /// The versionIds that the request names, by id.
    private var expected: [String: String] = [:]

    package init(
        _ from: PatientSelector, _ into: PatientSelector, isPreview: Bool, in db: Database,
        base: String, commit: @escaping @Sendable (WriteSet) async throws -> Bool
    ) async throws {
        // The commit would refuse it too, but a preview has none.
        try Self.admit(to: db, for: from.id)
        if !(from.identifiers + into.identifiers).isEmpty {
            try db.access.require(.all(.search, of: "Patient"))
        }
        let ids = try await db.withView { view in try [from, into].map { try $0.resolve(in: view) }
        }
        var clues = PatientClues()
        for id in ids { clues.add(patient: id) }
        db.audit?.note(clues, isWrite: !isPreview)
        (source, target, self.isPreview) = (ids[0], ids[1], isPreview)
        (self.db, self.base, self.commit) = (db, base, commit)
        expected[source] = from.version
        expected[target] = into.version
    }

    /// - Throws: `denied` unless the record policy lets the caller change links.
    static func admit(to db: Database, for id: String?) throws(FHIRFailure) {
        guard
            case .deny(let rule) = RecordPolicy.decide(
                db.access.policy, .write(changing: ["replaced-by"]), .init())
        else { return }
        var failure = RecordPolicy.denial(of: "a Patient", by: rule, .init())
        failure.deniedResource = id.map { "Patient/\($0)" }
        throw failure
    }

    /// - Parameter override: as for `MergeComparison.warnings`.
    /// - Returns: the target as the caller may see it, noted as read, and the differences that suggest two people.
    package func merge(override: String?) async throws -> (survivor: Resource, warnings: [String]) {
        try await db.transact {
            let plan = try await db.withView(for: .read, plan)
            let comparison: MergeComparison = plan.comparison
            let warnings: [String] = try comparison.warnings(override: override, in: db)
            var changes: WriteSet = try writes(plan)
            changes.joinsStrangers = comparison.areStrangers
            guard try await isPreview ? true : commit(changes) else { return nil }
            db.audit?.noteRead(plan.new.shown)
            return (plan.new.shown, warnings + Self.warnings(plan))
        }
    }

    struct Side: Sendable {
        var stored: Resource
        var shown: Resource
        var person: PatientIdentity
    }

    private struct Plan: Sendable {
        var old: Side
        var new: Side
        var comparison: MergeComparison
        var fence: Record?

        var people: [PatientIdentity] { [old.person, new.person] }
    }

    func side(_ id: String, in view: SearchView) throws -> Side {
        guard let stored = try view.patientRecords.patient(id),
            let person = try view.patientRecords.identity(ofPatient: id)
        else {
            let advice: String =
                try view.patientRecords.remainingFacts(of: id) == nil
                ? ""
                : ". Its labels, link and death are still in force. To change them, first store it again with them"
            throw FHIRFailure(.brokenRule, .notFound, "Patient/\(id) does not exist" + advice)
        }
        return Side(stored: stored, shown: try db.instance("Patient", id, in: view), person: person)
    }

    func checkVersions(of person: PatientIdentity) throws {
        for (id, version) in expected
        where person.ids.contains(id) && EntityTag.version(version) != person.version(of: id) {
            throw Self.refusal("Patient/\(id) is not at version \(version). Read it again")
        }
    }

    static func refusal(_ cause: String) -> FHIRFailure {
        FHIRFailure(.brokenRule, .businessRule, cause)
    }

    static let tooManyRecords = refusal(
        "One person can have at most \(PatientIdentity.recordsMax) merged Patients")

    /// Writes one Patient, while all the records of the people are unchanged.
    static func writing(_ tree: JSONValue, over stored: Resource, of people: [PatientIdentity])
        throws -> WriteSet
    {
        var resource = try KeptResource(tree, type: "Patient", id: stored.key.id, method: .put)
        resource.isEdit = true
        var writes = WriteSet(
            compares: Precondition.version(stored.record.modRevision).compares(resource.key),
            resources: [resource])
        writes.isMerge = true
        for (id, version) in people.flatMap({ zip($0.ids, $0.versions) }) where id != resource.id {
            writes.observed += Precondition.version(version).compares(
                KeptResource.key("Patient", id))
        }
        return writes
    }

    private func plan(in view: SearchView) throws -> Plan {
        guard source != target else {
            throw Self.refusal("The source and the target are the same Patient")
        }
        let (old, new) = (try side(source, in: view), try side(target, in: view))
        for side in [old, new] {
            try checkVersions(of: side.person)
            guard let link = PatientIdentity.successorLink(in: side.stored.tree) else { continue }
            let next = PatientIdentity.target(of: link).map { "Patient/\($0)" } ?? "another record"
            throw Self.refusal(
                "Patient/\(side.stored.key.id) is already merged into \(next). Name the survivor, or undo that merge"
            )
        }
        guard !new.person.isInvalidated, new.stored.tree["active"] != false else {
            throw Self.refusal(
                "The target is invalidated or inactive, so it cannot be the survivor")
        }
        guard old.person.isDead == new.person.isDead else {
            throw Self.refusal(
                "Only Patient/\(old.person.isDead ? source : target) is recorded as dead. If they are one person, correct the wrong record first"
            )
        }
        try checkRegistry(old.person, in: view)
        try checkLimits(old.person, new.person, in: view)
        let records: [[JSONObject]] = try [old.stored, new.stored].map {
            try [$0.tree] + MergeComparison.merged(with: $0.key.id, $0.tree, in: view)
        }
        return Plan(
            old: old, new: new, comparison: MergeComparison(records[0], records[1]),
            fence: try view.record(Self.fenceKey))
    }

    private func checkRegistry(_ old: PatientIdentity, in view: SearchView) throws {
        if let registry = db.services.owner(.registry)?.name, !old.numbers.isEmpty,
            !NHSNumber.isValid(target)
        {
            throw Self.refusal(
                "The source is in \(registry), and the target's id is no NHS number, so the patient would leave \(registry). Merge in the other direction"
            )
        }
        if NHSNumber.isValid(source), try view.patientRecords.followsRegistry(),
            try view.patientRecords.identity(ofNumber: source)?.ids.contains(target) == false
        {
            let registry: String = db.services.remoteRegistry?.owner.name ?? "the registry"
            throw Self.refusal(
                "The source is in \(registry), which is in another base. Merge the patients there")
        }
    }

    private func checkLimits(_ old: PatientIdentity, _ new: PatientIdentity, in view: SearchView)
        throws
    {
        guard old.ids.count + new.ids.count <= PatientIdentity.recordsMax else {
            throw Self.tooManyRecords
        }
        var successors: [String: String] = [:]
        for id in old.ids {
            successors[id] = try view.patientRecords.patient(id).flatMap {
                PatientIdentity.successor(of: $0.tree)
            }
        }
        let tooFar = (0..<PatientIdentity.linksMax).reduce(old.ids) { ids, _ in
            ids.compactMap { successors[$0] }
        }
        guard tooFar.isEmpty else {
            throw Self.refusal(
                "The merge would make a chain of more than \(PatientIdentity.linksMax) links. Merge in the other direction"
            )
        }
    }

    private func writes(_ plan: Plan) throws -> WriteSet {
        var tree = plan.old.stored.rendered.object ?? JSONObject()
        let link: JSONValue = [
            "other": ["reference": .string("Patient/\(target)")], "type": "replaced-by",
        ]
        tree["active"] = .bool(false)
        tree["link"] = .array((tree["link"]?.array ?? []) + [link])
        var writes = try Self.writing(.object(tree), over: plan.old.stored, of: plan.people)
        writes.compares += Precondition(unchanged: plan.fence).compares(Self.fenceKey)
        writes.records = [PutRequest(key: Self.fenceKey, value: [])]
        return writes
    }

    private static func warnings(_ plan: Plan) -> [String] {
        var warnings: [String] = []
        if plan.old.person.isInvalidated {
            warnings.append(
                "The source is invalidated, so its records may be about several people. Review them"
            )
        }
        if plan.old.person.restriction > plan.new.person.restriction {
            warnings.append("The source's restriction applies to the target too")
        }
        return warnings
    }
}
