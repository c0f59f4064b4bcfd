import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

extension FHIRService {
    /// Validates the resources, and writes them with their index terms in one log entry.
    func commit(_ writes: WriteSet, _ request: FHIRRequest) async throws(FHIRFailure) -> Committed {
        var (sent, allowed) = try await prepared(writes, request)
        let findings = try await validate(sent, request)
        var (attempts, rereads) = (0, 0)
        while true {
            var checked = allowed
            let uniqueness = try await checkUniqueness(checked)
            if uniqueness.outdatesCriteria {
                return Committed(applied: .unsent, resources: allowed.resources, findings: findings)
            }
            uniqueness.protect(&checked)
            if settings.checksReferences { try await checkReferences(&checked) }
            let applied = try await applyAudited(checked, base: request.base)
            if !applied.result.succeeded,
                try await isOutdated(uniqueness, after: applied.result, of: writes)
            {
                try await backOff(&rereads)
                (sent, allowed) = try await prepared(writes, request)
                continue
            }
            if !applied.result.succeeded, allowed.compares.count > writes.compares.count {
                // A resource may have changed since it was read. The caller does not know about these reads.
                let before = allowed.compares
                try await backOff(&rereads)
                (sent, allowed) = try await prepared(writes, request)
                if allowed.compares != before || writes.compares.isEmpty && writes.guards.isEmpty {
                    continue
                }
            }
            attempts += 1
            // The failed condition may be one of the reference checks, which the caller does not know about.
            if applied.result.succeeded || !settings.checksReferences
                || attempts > limits.conflictRetriesMax
            {
                return Committed(
                    applied: applied, resources: allowed.resources, findings: findings,
                    warning: uniqueness.warning)
            }
        }
    }

    /// Concurrent updates of one resource take turns, instead of all failing but one in each round.
    func backOff(_ rereads: inout Int) async throws(FHIRFailure) {
        rereads += 1
        guard rereads <= limits.rereadsMax else { throw conflict() }
        let pauseMax = min(200, (1 << min(rereads - 1, 8)) - 1)
        if pauseMax > 0 { try? await Task.sleep(for: .milliseconds(Int.random(in: 0...pauseMax))) }
    }

    /// Completes and authorizes the writes, and adds the compares under which the result holds.
    ///
    /// - Returns: also the resources with only their links resolved. The writer answers for that content.
    private func prepared(_ given: WriteSet, _ request: FHIRRequest) async throws(FHIRFailure) -> (
        sent: [KeptResource], writes: WriteSet
    ) {
        var writes = given
        let replaced = try await replacedVersions(of: given.resources)
        let stored = replaced.compactMapValues(\.tree)
        for resource in writes.resources {
            try resource.checkWhole(replacing: stored[resource.key])
        }
        try await resolveLinks(&writes, stored: stored, request)
        let (sent, pinned) = (writes.resources, Set(given.compares))
        for (number, resource) in sent.enumerated() where resource.needsStoredVersion {
            if let tree = stored[resource.key] { writes.resources[number].inherit(from: tree) }
            let version = replaced[resource.key].map { Precondition.version($0.version) } ?? .absent
            let compares = version.compares(resource.key)
            // Without a compare of its own, a conflict is left to the caller's retries.
            if !resource.isEdit { writes.compares += compares.filter { !pinned.contains($0) } }
        }
        writes = try await authorized(writes)
        for resource in writes.resources { try resource.checkNoMask() }
        writes.compares += try await checkSubscriptionQuotas(writes)
        return (sent, writes)
    }

    /// The stored versions that affect the resources. They may be stale, which saves a round to the leader: the write
    /// then fails its compare, and the next read sees the change.
    private func replacedVersions(of resources: [KeptResource]) async throws(FHIRFailure)
        -> [Bytes: (version: Revision, tree: JSONObject?)]
    {
        let keys = resources.filter(\.needsStoredVersion).map {
            ($0.key, $0.isEdit, $0.keepsLabels)
        }
        guard !keys.isEmpty else { return [:] }
        return try await withView(linearizable: false) { view in
            var versions: [Bytes: (version: Revision, tree: JSONObject?)] = [:]
            for (key, isEdit, keepsLabels) in keys {
                guard let record = try view.record(key) else { continue }
                guard record.matchesChecksum || !keepsLabels else {
                    throw FHIRFailure(
                        409, .conflict,
                        "The stored version of \(String(decoding: key, as: UTF8.self)) fails its checksum, so its security "
                            + "labels and tags cannot be kept. Send them in meta, or send meta.versionId if there are none"
                    )
                }
                // A record that is damaged or is no resource can still be replaced.
                let json = record.matchesChecksum ? try? JSONParser.parse(record.value) : nil
                // An update inherits from two elements only, and may replace a much larger resource.
                let members = json?.object?.members.filter {
                    isEdit || $0.name == "meta" || $0.name == "channel"
                }
                versions[key] = (record.modRevision, members.map { JSONObject($0) })
            }
            return versions
        }
    }

    private func applyAudited(_ writes: WriteSet, base: String) async throws(FHIRFailure)
        -> AppliedTxn
    {
        guard let audit, audit.admission.auditsWrites else {
            return try await apply(writes, base: base)
        }
        func noteResources() {
            for resource in writes.resources { audit.noteWritten(resource.key, resource.tree) }
        }
        let applied: AppliedTxn
        do throws(FHIRFailure) {
            applied = try await apply(writes, base: base)
        } catch {
            // The write may have been applied.
            if error.status == 504 {
                noteResources()
                for key in writes.deletions { audit.noteWritten(key, nil) }
            }
            throw error
        }
        guard applied.result.succeeded else { return applied }
        noteResources()
        // The replaced versions may belong to other patients.
        var replaced: [Record] = []
        for result in applied.result.results.prefix(writes.deletions.count + writes.resources.count)
        {
            if case .put(let previous?) = result { replaced.append(previous) }
            if case .deleteRange(_, let previous) = result { replaced += previous }
        }
        await EventLoopExecutor.leave(toParse: replaced) {
            for record in replaced { audit.noteWritten(record) }
        }
        return applied
    }

    private func apply(_ writes: WriteSet, base: String) async throws(FHIRFailure) -> AppliedTxn {
        if settings.partitioned != nil { return try await applyInPartition(writes, base: base) }
        let write = transaction(writes, base: base)
        return try await executeIndexed(write.txn, guards: write.guards, trees: write.trees)
    }

    func transaction(_ writes: WriteSet, base: String, subscriptionStarts: [Revision] = [])
        -> WriteCall
    {
        let isAudited = audit?.admission.auditsWrites == true
        let deletions = writes.deletions.map {
            DeleteRangeRequest(range: .key($0), wantsPrevious: isAudited)
        }
        let guards = writes.guards.flatMap(\.derived)
        // A failed derived guard runs neither branch, so a result tells it from a failed compare.
        let probe = RangeRequest(range: .key(UniqueParameters.markerKey), countOnly: true)
        let txn = TxnRequest(
            compares: writes.compares,
            success: deletions.map { .deleteRange($0) }
                + writes.resources.map { .put($0.put) }
                + writes.cursorOperations(base: base, starts: subscriptionStarts)
                + writes.records.map { .put($0) },
            failure: guards.isEmpty ? [] : [.range(probe)],
            guards: writes.guards.compactMap(\.query))
        return WriteCall(
            txn: txn, guards: guards,
            trees: Dictionary(writes.resources.map { ($0.key, $0.tree) }) { $1 })
    }

    /// Applies the transaction with the index terms of its puts.
    ///
    /// - Parameter trees: the resources that need not be parsed.
    func executeIndexed(_ txn: TxnRequest, guards: [DerivedGuard], trees: [Bytes: JSONObject])
        async throws(FHIRFailure) -> AppliedTxn
    {
        guard let definition = settings.caches.definition, records.status.supportsDerivedIndex
        else {
            guard guards.isEmpty else {
                throw FHIRFailure(.unavailable(reason: "the search index is being replaced"))
            }
            return try await execute(txn)
        }
        func send(_ terms: [DerivedTerms]) async throws(FHIRFailure) -> AppliedTxn {
            guard
                let applied = try await submit(
                    .txn(txn, generation: definition.generation, terms: terms, guards: guards))
            else { preconditionFailure("a transaction has another command's result") }
            return applied
        }
        func terms(_ operation: Operation) -> [DerivedTerms] {
            if case .txn(let nested) = operation { return nested.success.flatMap(terms) }
            guard case .put(let put) = operation else { return [] }
            let tree: JSONObject? =
                trees[put.key]
                ?? ResourceKey(put.key).flatMap { _ in try? JSONParser.parse(put.value).object }
            return [definition.terms(of: tree, key: put.key)]
        }
        do {
            return try await send(txn.success.flatMap(terms))
        } catch  where error.status == 413 {
            // The resources may fit into a log entry without their terms. The indexer then adds those.
            return try await send([])
        }
    }

    func submit(_ command: DerivedCommand) async throws(FHIRFailure) -> AppliedTxn? {
        do { return try await records.submit(command) } catch { throw FHIRFailure(error) }
    }
}
