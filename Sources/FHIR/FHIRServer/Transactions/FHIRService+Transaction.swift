import AccessModel
import FHIRCore
import FHIRDatabase
import JSON
import RecordModel
import ResourceLimits

extension FHIRService {
    private static let criteriaDepthMax = 20

    /// FHIR R4 "RESTful API", transaction: all writes, or none. The reads show the state that
    /// the writes have left. A read that fails has its own response, and undoes nothing.
    func transaction(
        _ sent: [JSONValue], _ request: FHIRRequest
    ) async throws(FHIRFailure) -> [JSONValue] {
        var entries: [BundleEntry] = []
        for (index, entry) in sent.enumerated() {
            entries.append(
                try BundleEntry(
                    entry, index: index, base: request.base, prefer: request.prefer))
        }
        for entry in entries { audit?.noteRequest(entry.request) }
        for entry in entries where !entry.isRead {
            do { try access.authorize(entry.request) } catch { throw error.at(entry: entry.index) }
        }
        var answers = [JSONValue](repeating: .null, count: entries.count)
        let reads: [BundleEntry] = entries.filter { $0.isRead && $0.sharesMoment }
        let hasBoth: Bool = !reads.isEmpty && entries.contains { !$0.isRead }
        let needs: ReadNeeds? = hasBoth ? await rehearse(reads) : nil
        for _ in 0...limits.conflictRetriesMax {
            var (applied, kept): (AppliedTxn?, [SealedRecord]) = (nil, [])
            try await db.withNewIDs(for: sent.compactMap { $0["resource"] }) {
                ids throws(FHIRFailure) in
                (applied, kept) = try await write(entries, request, &answers, ids, needs)
            }
            let together = await readTogether(reads, after: applied, rehearsed: needs)
            // Without a write, no commit has checked that the kept resources are of one moment with the rest.
            if !kept.isEmpty, kept.count + reads.count > 1, try await !db.areCurrent(kept) {
                continue
            }
            let all = await read(
                entries.filter { $0.isRead && !$0.sharesMoment }, from: db, adding: together)
            for (index, response) in all.responses { answers[index] = response }
            if let kept = MemoryCharge.current { all.charge?.move(to: kept) }
            return answers
        }
        throw .contended(attempts: limits.conflictRetriesMax + 1)
    }

    /// - Returns: the commit, or else the stored resources that the entries have left as they were.
    private func write(
        _ entries: [BundleEntry], _ request: FHIRRequest, _ answers: inout [JSONValue],
        _ source: NewIDs, _ needs: ReadNeeds?
    ) async throws(FHIRFailure) -> (AppliedTxn?, kept: [SealedRecord]) {
        // Over all attempts, so that a resource keeps the id that others refer to.
        let ids = entries.map { $0.request.method == .post ? source.next() : "" }
        return try await db.transact { () -> (AppliedTxn?, kept: [SealedRecord])? in
            let steps = try await self.steps(entries, ids, source)
            let plan = try await self.plan(entries, steps)
            var (writes, order) = try plan.writes()
            (writes.ids, writes.readNeeds) = (source, needs)
            writes.provenance = request.provenance
            if case .success(var json)? = request.provenance?.resource {
                let unresolved = plan.resolver.resolve(&json, fullURL: nil).first
                writes.provenance?.resource =
                    unresolved.map { .failure(.unresolved(reference: $0)) } ?? .success(json)
            }
            let committed = order.isEmpty ? nil : try await commit(writes, request)
            // What the plan was made from has changed: it is made anew.
            if committed?.succeeded == false { return nil }
            var kept: [SealedRecord] = []
            for step in plan.steps {
                if case .keep(let record) = step.action {
                    kept.append(record)
                    var answer = try found(record, status: 200, request)
                    answer.warning = step.warning
                    answers[step.entry] = BundleEntry.response(
                        answer, base: request.base,
                        withBody: request.prefer.returning == .representation)
                } else if case .nothing = step.action {
                    answers[step.entry] = BundleEntry.response(
                        FHIRAnswer(status: 204), base: request.base, withBody: false)
                }
            }
            guard let committed else { return (nil, kept) }
            var terse = request
            terse.prefer.returning =
                request.prefer.returning == .representation ? .representation : .minimal
            for (at, step) in order.enumerated() {
                let (result, number) = (
                    committed.applied.result.results[at], at - writes.deletions.count
                )
                var answer =
                    number < 0
                    ? Self.deleted(writes.deletions[at], result, committed)
                    : written(
                        Self.isCreation(result) ? 201 : 200, committed, terse, number: number)
                let key = number < 0 ? writes.deletions[at] : committed.resources[number].key
                answer.warning = committed.warnings[key] ?? step.warning
                answers[step.entry] = BundleEntry.response(
                    answer, base: request.base, withBody: true)
            }
            return (committed.applied, [])
        }
    }

    /// Finds out what every writing entry writes, and what its references stand for.
    private func plan(
        _ entries: [BundleEntry], _ steps: [TransactionPlan.Step]
    ) async throws(FHIRFailure) -> TransactionPlan {
        var plan = TransactionPlan(steps: steps)
        try plan.checkDistinct()
        let identities = Set(plan.steps.map(\.identity))
        for step in plan.steps {
            var target = ReferenceResolver.Target(identity: step.identity)
            if case .json(let sent) = entries[step.entry].request.body {
                target.sentVersion = sent["meta"]?["versionId"]?.string
                target.isCanonical = sent["url"]?.string == step.fullURL
            }
            if case .keep(let record) = step.action { target.version = "\(record.version)" }
            if let fullURL = step.fullURL { plan.resolver.add(fullURL: fullURL, target) }
            guard let alias = step.alias, alias != step.identity else { continue }
            plan.resolver.add(alias: alias, target)
            // A resource that was read from this server and is sent as a copy still has its original's id.
            let isCopy = try await isStored(alias, ifVersion: target.sentVersion)
            if isCopy || identities.contains(alias) { plan.resolver.markAmbiguous(alias: alias) }
        }
        return plan
    }

    private func isStored(_ name: String, ifVersion version: String?) async throws(FHIRFailure)
        -> Bool
    {
        guard let key = ResourceKey(Array(name.utf8)), let version,
            EntityTag.version(version) != nil
        else { return false }
        return try await db.versionInScope(key.type, key.id, for: .read) != nil
    }

    /// The steps in the order of their entries. An entry whose criteria name others is planned after them.
    private func steps(_ entries: [BundleEntry], _ ids: [String], _ source: NewIDs)
        async throws(FHIRFailure)
        -> [TransactionPlan.Step]
    {
        let writes = entries.filter { !$0.isRead }
        let names = EntryNames(writes)
        var steps: [Int: TransactionPlan.Step] = [:]
        var waiting = writes.map { (entry: $0, needs: names.dependencies(of: $0)) }
        for _ in 0..<Self.criteriaDepthMax where !waiting.isEmpty {
            for (entry, needs) in waiting where needs.allSatisfy({ steps[$0] != nil }) {
                do throws(FHIRFailure) {
                    var isAmbiguous = false
                    let resolved = names.replacing(in: entry) { indexes in
                        let identities = Set(indexes.compactMap { steps[$0]?.identity })
                        isAmbiguous = isAmbiguous || identities.count > 1
                        return identities.first
                    }
                    if isAmbiguous {
                        throw FHIRFailure(
                            400, .multipleMatches, "A value in its criteria names several entries")
                    }
                    steps[entry.index] = try await step(resolved, newID: ids[entry.index], source)
                } catch {
                    throw error.at(entry: entry.index)
                }
            }
            waiting.removeAll { steps[$0.entry.index] != nil }
        }
        if let stuck = waiting.first {
            throw FHIRFailure(
                400, .invalid,
                "Its criteria depend on other entries in a circle, or through more than \(Self.criteriaDepthMax) entries"
            ).at(entry: stuck.entry.index)
        }
        return writes.compactMap { steps[$0.index] }
    }

    private func step(
        _ entry: BundleEntry, newID: String, _ source: NewIDs
    ) async throws(FHIRFailure) -> TransactionPlan.Step {
        let request = entry.request
        var step = TransactionPlan.Step(
            entry: entry.index, fullURL: entry.fullURL, alias: entry.alias,
            type: request.route.typeName, id: newID,
            method: request.method, action: .nothing,
            warning: try request.ignoredParameters().warning, namesVersion: request.namesVersion)
        switch (request.route, request.method) {
        case (.type(let type), .post):
            let sent = try request.resource()
            let tree = try KeptResource.checked(sent, type: type)
            step.action = .put(sent)
            step.hasNewID = true
            step.compares = Precondition.absent.compares(KeptResource.key(type, newID))
            guard let criteria = try request.createCriteria() else { return step }
            let matches = try await matches(type, criteria: criteria, request)
            guard let match = matches.match else {
                step.guards = [matches.guarding(KeptResource.key(type, newID))]
                return step
            }
            try await OwnCriteriaRule(db, base: request.base).check(tree, found: matches)
            step.guards = [matches.stillAll]
            step.id = try Self.identity(match.key, type: type, agreesWith: nil)
            step.action = .keep(match)
            step.compares = Precondition.version(match.version).compares(match.key)
        case (.instance(let type, let id), .put):
            step.id = id
            let sent = try request.resource()
            step.asSent = try Self.resource(sent, type: type, id: id)
            step.action = .put(sent)
            step.compares = try await checked(request, type, id)
        case (.instance(let type, let id), .delete):
            step.id = id
            step.action = .delete
            step.compares = try await checked(request, type, id)
        case (.type(let type), .put):
            try await conditionalUpdate(type, request, &step, source)
        case (.type(let type), .delete):
            let precondition = try Precondition(request)
            let matches = try await matches(type, criteria: request.query, request)
            step.guards = [matches.stillAll]
            guard let match = matches.match else {
                try precondition.checkWithoutMatch(type)
                return step
            }
            step.id = try Self.identity(match.key, type: type, agreesWith: nil)
            guard precondition.isMet(by: match.version) else {
                throw precondition.failure(type, step.id)
            }
            step.action = .delete
            step.compares = Precondition.version(match.version).compares(match.key)
        case (.type(let type), .patch), (.instance(let type, _), .patch):
            let patch = try ResourcePatch(request)
            let (record, guards) = try await patchTarget(type, request)
            step.id = try Self.identity(record.key, type: type, agreesWith: nil)
            step.action = .put(try await patch.applied(to: record, in: db))
            (step.compares, step.guards) = (
                Precondition.version(record.modRevision).compares(record.key), guards
            )
        case (.operation(let name, _, _, _), _):
            throw FHIRFailure(
                400, .notSupported, "$\(name) cannot be part of a transaction; use a batch")
        default: throw request.route.methodFailure(request.method.rawValue)
        }
        return step
    }

    private func conditionalUpdate(
        _ type: String, _ request: FHIRRequest, _ step: inout TransactionPlan.Step, _ source: NewIDs
    ) async throws(FHIRFailure) {
        let sent = try request.resource()
        let named = try KeptResource.checked(sent, type: type)["id"]?.string
        if let named { _ = try FHIRRoute([type, named]) }
        let precondition = try Precondition(request)
        let matches = try await matches(type, criteria: request.query, request)
        step.action = .put(sent)
        if let match = matches.match {
            step.id = try Self.identity(match.key, type: type, agreesWith: named)
            guard precondition.isMet(by: match.version) else {
                throw precondition.failure(type, step.id)
            }
            step.compares = Precondition.version(match.version).compares(match.key)
        } else {
            try precondition.checkWithoutMatch(type)
            step.id = named ?? source.next()
            let key = KeptResource.key(type, step.id)
            step.hasNewID = named == nil
            if named != nil,
                try await db.versionInScope(type, step.id, asOf: matches.stillAll, for: .update)
                    != nil
            {
                throw FHIRFailure(
                    409, .conflict, "\(step.identity) exists, and does not match the criteria")
            }
            step.compares = Precondition.absent.compares(key)
        }
        step.guards = [matches.guarding(KeptResource.key(type, step.id))]
    }

    /// The compares of a write with If-Match or If-None-Match. A precondition that is not met
    /// already fails here, with the entry's own answer; one that breaks until the transaction is
    /// applied makes it start over.
    func checked(
        _ request: FHIRRequest, _ type: String, _ id: String
    ) async throws(FHIRFailure) -> [Compare] {
        let precondition = try Precondition(request)
        if precondition == .none { return [] }
        let key = KeptResource.key(type, id)
        let stored = try await db.versionInScope(
            type, id, for: request.method == .delete ? .delete : .update)
        guard precondition.isMet(by: stored) else {
            throw precondition.failure(type, id)
        }
        return precondition.compares(key)
    }
}

extension BundleEntry {
    /// Whether the entry only reads, whatever its method.
    var isRead: Bool {
        request.method == .get || request.route.isSearchByPost
            || request.route.operation?.changesState == false
    }
}
