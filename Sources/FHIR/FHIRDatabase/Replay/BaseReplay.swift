import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Writes replayed transactions to a FHIR base, through `Commit`.
struct BaseReplay: ReplayTarget {
    /// The source has admitted a trusted Subscription, and the dispatcher checks its owners and endpoint again.
    private static let subscriptions = SubscriptionRules(countMax: .max, countPerCallerMax: .max) {
        _, _ in
    }

    let db: Database
    let mayExpunge: Bool
    let unique: [UniqueParameter]

    var holdsResources: Bool { true }

    func footprint(of transaction: ReplayedTransaction) -> ReplayOrder.Footprint {
        var footprint = ReplayOrder.Footprint(written: transaction.changes.map(\.key))
        for change in transaction.changes {
            guard let key = ResourceKey(change.key) else { continue }
            if change.name.hasPrefix(db.services.rules.summaryPrefix) {
                footprint.read.append(KeptResource.key("Consent", key.id))
            }
            if Filing.mayLinkToBinary(change.after.content?.value ?? []) {
                footprint.read +=
                    change.after.parsedContent.map(Filing.init)?.binaryLinks.map(\.key) ?? []
            }
            for version in [change.before, change.after] {
                footprint.read += ReplayedRecords.references(in: version?.content?.value ?? []).map(
                    \.key)
                for parameter in unique where parameter.type == key.type {
                    // `Commit` reports a resource whose values cannot be computed.
                    footprint.written += (try? version?.parsedContent.map(parameter.terms)) ?? []
                }
            }
        }
        return footprint
    }

    func states(of probes: [KeyProbe], _ attacks: [ReplayOptions.Attack]) async throws -> [KeyProbe
        .State]
    {
        try await ProbeCall(probes: probes, attacks: attacks).states(in: db)
    }

    func write(_ missing: [Probed], of transaction: ReplayedTransaction) async throws
        -> ReplayOutcome?
    {
        do throws(FHIRFailure) {
            return try await db.audited(as: "replay", author: transaction.author) { db in
                try await db.writing(as: transaction.authorship(of: missing.map(\.change))) { db in
                    try await missing[0].change.after.isExpunge
                        ? erase(missing[0], in: db.passingHolds)
                        : commit(missing, of: transaction, to: db.passingHolds)
                }
            }
        } catch {
            // A damaged record concerns this transaction alone, but a full disk concerns all.
            guard !error.isTransient, error.kind != .noSpace else { throw error }
            return .setAside(error.diagnostics)
        }
    }

    func found(_ changes: [Probed]) async throws {
        var lifts: [Int: TxnRequest] = [:]
        for (change, state) in changes where ResourceKey(change.key) != nil {
            let marks = RecoveryHold.marks(before: change.before, after: change.after)
            // Nothing shows which partition had a resource that was never restored.
            let written: [Int] = state.hasVersions ? [state.partition] : Array(db.layout.all)
            for (held, deletion) in RecoveryHold.lifting(
                change.key, tree: change.after.parsedContent, of: change.after.modRevision)
                + marks.map(\.lifting)
            {
                for partition in Set(
                    written.map { db.layout.partition(holding: held, writtenIn: $0) })
                {
                    lifts[partition, default: TxnRequest(success: [])].success.append(deletion)
                }
            }
        }
        try await db.prepare(lifts)
    }

    private func erase(_ erasure: Probed, in db: Database) async throws -> ReplayOutcome {
        guard let key = ResourceKey(erasure.change.key) else {
            return .setAside("only a resource can be expunged")
        }
        if erasure.state.hasVersions, !erasure.state.isErased {
            guard mayExpunge else {
                return .setAside("repeating an erasure needs the role expunge")
            }
            _ = try await db.expunge(key.type, key.id)
        }
        try await found([erasure])
        return .replayed
    }

    private func commit(_ missing: [Probed], of transaction: ReplayedTransaction, to db: Database)
        async throws -> ReplayOutcome?
    {
        var writes = WriteSet(keepsAttachmentURLs: true)
        (writes.liftsHoldsOf, writes.wasValidated) = (
            Dictionary(missing.map { ($0.change.key, $0.change.after.modRevision) }) { $1 },
            transaction.isTrusted
        )
        for (change, state) in missing {
            writes.authors[change.key] = change.authorship
            writes.liftedMarks += RecoveryHold.marks(before: change.before, after: change.after)
            let unchanged: Precondition =
                state.revision == .none ? .absent : .version(state.revision)
            writes.compares += unchanged.compares(change.key)
            guard let record = change.after.content else {
                writes.deletions.append(change.key)
                continue
            }
            guard let key = ResourceKey(change.key) else {
                guard record.contentType.isEmpty else {
                    return .setAside("\(change.name) is not a resource, and has a content type")
                }
                writes.records.append(
                    PutRequest(
                        key: record.key, value: record.value, terms: record.terms,
                        checksum: record.checksum))
                continue
            }
            var resource = try Self.resource(
                record, key, isWhole: missing.count == transaction.changes.count)
            // Its terms name its owners and their scopes.
            if key.type == "Subscription", transaction.isTrusted { resource.terms = record.terms }
            resource.hasNewID =
                resource.method == .post && !state.hasVersions && state.elsewhere.isEmpty
            writes.resources.append(resource)
        }
        if !transaction.isTrusted,
            let reason = try await db.services.rules.objection(toUntrusted: transaction, in: db)
        {
            return .setAside(reason)
        }
        if let reason = try await brokenLink(in: transaction, writes, db) {
            return .setAside(reason)
        }
        let base: String = transaction.subscriptionBase ?? db.settings.baseURL ?? "urn:spine:replay"
        return try await db.commit(writes, base: base, subscriptions: Self.subscriptions).succeeded
            ? .replayed : nil
    }

    /// With its terms derived again, and nothing inherited from the stored version.
    ///
    /// - Parameter isWhole: otherwise some of the transaction's versions keep their revision.
    private static func resource(_ record: Record, _ key: ResourceKey, isWhole: Bool) throws
        -> KeptResource
    {
        guard var tree = (try? JSONParser.parse(record.value))?.object,
            tree["id"]?.string == key.id,
            var meta = (tree["meta"] ?? [:]).object
        else {
            throw FHIRFailure(
                .brokenRule, .structure, "The value of \(key.type)/\(key.id) is not that resource")
        }
        if !isWhole { ReferenceResolver.fillOwnVersion(&tree, "\(record.modRevision)") }
        meta["versionId"] = "0"
        tree["meta"] = .object(meta)
        let method: FHIRMethod? = [.post, .patch].first {
            record.terms.contains(
                IndexTerm(name: KeptResource.methodTerm, value: Bytes($0.rawValue.utf8)))
        }
        var resource = try KeptResource(
            .object(tree), type: key.type, id: key.id, method: method ?? .put)
        (resource.isEdit, resource.keepsLabels) = (false, false)
        resource.keepDocuments(of: record)
        resource.terms += record.terms.filter {
            $0.name == OwnerRule.termName || $0 == BaseRules.term
        }
        return resource
    }

    /// Finds a reference to a version that was left out, or a merge that a later one has turned into a cycle.
    private func brokenLink(in transaction: ReplayedTransaction, _ writes: WriteSet, _ db: Database)
        async throws -> String?
    {
        let written = Set(writes.resources.map(\.key))
        for reference in transaction.doubtfulReferences
        where reference.version != nil || !written.contains(reference.key) {
            let end: Revision? = reference.version.flatMap { $0.rawValue < .max ? $0.next : nil }
            let resolves: Bool = try await db.withView { view in
                guard let target = try view.lastVersion(of: reference.key, before: end)?.content
                else { return false }
                return target.modRevision == reference.version ?? target.modRevision
            }
            guard !resolves else { continue }
            return
                "it refers to \(String(decoding: reference.text, as: UTF8.self)), which was left out"
        }
        for patient in writes.resources where patient.type == "Patient" {
            guard let next = PatientIdentity.successor(of: patient.tree),
                !written.contains(KeptResource.key("Patient", next)),
                try await db.withView({ try $0.patientRecords.identity(ofPatient: next) })?.current
                    == patient.id
            else { continue }
            return "Patient/\(next) has been merged into Patient/\(patient.id) since"
        }
        return nil
    }
}

extension RecordVersion {
    /// nil for a deletion, and for a value that is not a JSON object.
    package var parsedContent: JSONObject? {
        content.flatMap { try? JSONParser.parse($0.value) }?.object
    }
}
