import AccessModel
import FHIRCore
import JSON
import RecordModel

extension FHIRService {
    /// FHIR R4 "RESTful API", transaction: all writes in one entry of the log, or none. Reads come
    /// after them and see them; one that fails is told in its own answer, since nothing has to be
    /// undone for it.
    func transaction(
        _ sent: [JSONValue], _ request: FHIRRequest
    ) async throws(FHIRFailure) -> [JSONValue] {
        var entries: [BundleEntry] = []
        for (index, entry) in sent.enumerated() {
            entries.append(
                try BundleEntry(
                    entry, index: index, base: request.base, prefer: request.prefer))
        }
        for entry in entries where !entry.isRead {
            do { try access.authorize(entry.request) } catch { throw error.at(entry: entry.index) }
        }
        // Over all attempts, so that a resource keeps the id that others refer to.
        let ids = entries.map { $0.request.method == .post ? newID() : "" }
        var answers = [JSONValue](repeating: .null, count: entries.count)
        try await write(entries, ids, request, &answers)

        var bytesRead = 0
        for entry in entries where entry.isRead {
            if bytesRead > limits.batchReadBytesMax {
                answers[entry.index] = BundleEntry.response(
                    FHIRFailure(
                        413, .tooCostly,
                        "Not done: the entries before it read more than "
                            + "\(limits.batchReadBytesMax) bytes"
                    ).at(entry: entry.index))
                continue
            }
            let done = await answer(entry)
            answers[entry.index] = done.answer
            bytesRead += done.bytesRead
        }
        return answers
    }

    private func write(
        _ entries: [BundleEntry], _ ids: [String], _ request: FHIRRequest,
        _ answers: inout [JSONValue]
    ) async throws(FHIRFailure) {
        for _ in 0...limits.conflictRetriesMax {
            let plan = try await plan(entries, ids)
            let (writes, order) = try plan.writes()
            let committed = order.isEmpty ? nil : try await commit(writes, request)
            // What the plan was made from has changed: it is made anew.
            if committed?.succeeded == false { continue }
            for step in plan.steps {
                if case .keep(let record) = step.action {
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
            guard let committed else { return }
            var terse = request
            terse.prefer.returning =
                request.prefer.returning == .representation ? .representation : .minimal
            for (at, step) in order.enumerated() {
                let (result, number) = (
                    committed.applied.result.results[at], at - writes.deletions.count
                )
                var answer =
                    number < 0
                    ? Self.deleted(result, committed.applied)
                    : written(
                        Self.isCreation(result) ? 201 : 200, writes.resources[number], committed,
                        terse, number: number)
                answer.warning = step.warning
                answers[step.entry] = BundleEntry.response(
                    answer, base: request.base, withBody: true)
            }
            return
        }
        throw conflict()
    }

    /// Finds out what every writing entry writes, and what its references stand for.
    private func plan(
        _ entries: [BundleEntry], _ ids: [String]
    ) async throws(FHIRFailure) -> TransactionPlan {
        var plan = TransactionPlan()
        for entry in entries where !entry.isRead {
            do {
                plan.steps.append(try await step(entry, newID: ids[entry.index]))
            } catch {
                throw error.at(entry: entry.index)
            }
        }
        try plan.checkDistinct()
        for step in plan.steps {
            guard let fullURL = step.fullURL else { continue }
            var target = ReferenceResolver.Target(identity: step.identity)
            if case .json(let sent) = entries[step.entry].request.body {
                target.sentVersion = sent["meta"]?["versionId"]?.string
                target.isCanonical = sent["url"]?.string == fullURL
            }
            if case .keep(let record) = step.action { target.version = "\(record.modRevision)" }
            plan.resolver.add(fullURL: fullURL, target)
        }
        try await resolveConditionalReferences(&plan)
        return plan
    }

    private func step(
        _ entry: BundleEntry, newID: String
    ) async throws(FHIRFailure) -> TransactionPlan.Step {
        let request = entry.request
        var step = TransactionPlan.Step(
            entry: entry.index, fullURL: entry.fullURL, type: request.route.typeName, id: newID,
            method: request.method, action: .nothing,
            warning: try request.ignoredParameters().warning)
        switch (request.route, request.method) {
        case (.type(let type), .post):
            let sent = try request.resource()
            _ = try KeptResource.checked(sent, type: type)
            step.action = .put(sent)
            step.hasNewID = true
            step.compares = Precondition.absent.compares(KeptResource.key(type, newID))
            guard let criteria = try request.createCriteria() else { return step }
            let matches = try await matches(type, criteria: criteria, request)
            step.guards = [matches.stillAll]
            guard let match = matches.record else { return step }
            step.id = try Self.identity(match, type: type, agreesWith: nil)
            step.action = .keep(match)
            step.compares = Precondition.version(match.modRevision).compares(match.key)
        case (.instance(let type, let id), .put):
            step.id = id
            let sent = try request.resource()
            _ = try Self.resource(sent, type: type, id: id)
            step.action = .put(sent)
            step.compares = try await checked(request, type, id)
        case (.instance(let type, let id), .delete):
            step.id = id
            step.action = .delete
            step.compares = try await checked(request, type, id)
        case (.type(let type), .put):
            try await conditionalUpdate(type, request, &step)
        case (.type(let type), .delete):
            let matches = try await matches(type, criteria: request.query, request)
            step.guards = [matches.stillAll]
            guard let match = matches.record else { return step }
            step.id = try Self.identity(match, type: type, agreesWith: nil)
            step.action = .delete
            step.compares = Precondition.version(match.modRevision).compares(match.key)
        case (.type(let type), .patch), (.instance(let type, _), .patch):
            let patch = try ResourcePatch(request)
            let (record, guards) = try await patchTarget(type, request)
            step.id = try Self.identity(record, type: type, agreesWith: nil)
            step.action = .put(try patch.applied(to: record))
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
        _ type: String, _ request: FHIRRequest, _ step: inout TransactionPlan.Step
    ) async throws(FHIRFailure) {
        let sent = try request.resource()
        let named = try KeptResource.checked(sent, type: type)["id"]?.string
        if let named { _ = try FHIRRoute([type, named]) }
        let precondition = try Precondition(request)
        let matches = try await matches(type, criteria: request.query, request)
        step.guards = [matches.stillAll]
        step.action = .put(sent)
        if let match = matches.record {
            step.id = try Self.identity(match, type: type, agreesWith: named)
            guard precondition.isMet(by: match) else {
                throw precondition.failure(type, step.id)
            }
            step.compares = Precondition.version(match.modRevision).compares(match.key)
        } else {
            if precondition != .none, precondition != .absent {
                throw FHIRFailure(412, .conflict, "No \(type) matches")
            }
            step.id = named ?? newID()
            let key = KeptResource.key(type, step.id)
            step.hasNewID = named == nil
            if named != nil,
                try await visibleRecord(type, step.id, at: matches.stillAll.since, for: .update)
                    != nil
            {
                throw FHIRFailure(
                    409, .conflict, "\(step.identity) exists, and does not match the criteria")
            }
            step.compares = Precondition.absent.compares(key)
        }
    }

    /// The compares of a write with If-Match or If-None-Match. A precondition that is not met
    /// already fails here, with the entry's own answer; one that breaks until the transaction is
    /// applied makes it start over.
    private func checked(
        _ request: FHIRRequest, _ type: String, _ id: String
    ) async throws(FHIRFailure) -> [Compare] {
        let precondition = try Precondition(request)
        if precondition == .none { return [] }
        let key = KeptResource.key(type, id)
        let stored = try await visibleRecord(
            type, id, for: request.method == .delete ? .delete : .update)
        guard precondition.isMet(by: stored) else {
            throw precondition.failure(type, id)
        }
        return precondition.compares(key)
    }

    /// FHIR R4 "RESTful API", "Conditional References": exactly one match each, among what was
    /// there before the transaction.
    private func resolveConditionalReferences(
        _ plan: inout TransactionPlan
    ) async throws(FHIRFailure) {
        var known: Set<String> = []
        for step in plan.steps {
            guard case .put(let resource) = step.action else { continue }
            for reference in ReferenceResolver.conditionalReferences(in: resource) {
                guard known.insert(reference).inserted else { continue }
                if known.count > limits.conditionalReferencesMax {
                    throw FHIRFailure(
                        413, .tooCostly,
                        "More than \(limits.conditionalReferencesMax) conditional references")
                }
                do {
                    let match = try await referenced(reference)
                    plan.resolver.add(
                        conditionalReference: reference,
                        identity: String(decoding: match.key, as: UTF8.self))
                    plan.referenceCompares += Precondition.version(match.modRevision).compares(
                        match.key)
                } catch {
                    throw error.at(entry: step.entry)
                }
            }
        }
    }

    private func referenced(_ reference: String) async throws(FHIRFailure) -> Record {
        let target = try RequestTarget(reference)
        guard case .type(let type) = try FHIRRoute(target.path) else {
            throw FHIRFailure(400, .value, "A conditional reference is Type?criteria")
        }
        guard let match = try await matches(type, criteria: target.query, nil).record else {
            throw FHIRFailure(
                412, .notFound, "A conditional reference to a \(type) matches none")
        }
        return match
    }
}

extension BundleEntry {
    /// Whether the entry only reads, whatever its method.
    var isRead: Bool {
        request.method == .get || request.route.isSearchByPost
            || request.route.operation?.changesState == false
    }
}
