import AccessModel
import Primitives
import RecordModel
import RecordStore
import StoreAPI

extension SecuredStore {
    /// A command that the caller's key permissions allow, apart from the keys of its leases.
    private struct Permitted {
        /// Also audits the outcome.
        var completion: ProposalCompletion
        var uncheckedLeases: [LeaseID]
    }

    package func submit(
        _ body: Command.Body, _ context: RequestContext, completion: @escaping ProposalCompletion
    ) {
        submit(body, context, through: proposing(body), completion: completion)
    }

    private func proposing(_ body: Command.Body) -> CommandExecutor {
        { [store] in store.submit(body, $0, completion: $1) }
    }

    package func submit(
        _ body: Command.Body, _ context: RequestContext,
        through executor: @escaping CommandExecutor,
        completion: @escaping ProposalCompletion
    ) {
        var authored = context
        do throws(AccessDenial) {
            let authority: Authority = try authority(context)
            var completion: ProposalCompletion = completion
            if let admission = anonymousAccess(context), let access = body.access {
                completion = try auditing(
                    body, access, admission, controller.cache.snapshot, context, completion)
            }
            switch authority {
            case .open: executor(context, completion)
            case .unconfirmed:
                whenConfirmedOpen { [completion] error in
                    if let error {
                        return completion(.failure(AccessController.beforeWrite(error)))
                    }
                    executor(context, completion)
                }
            case .method(let actor):
                authored.actor = actor
                // No duty allows a key outside keyspace `system`. `revert` checks the caller's own permissions.
                if context.keyspace != .system, isForDuty(context),
                    KeyAccess(body)?.writes.isEmpty == false
                {
                    throw .permissionDenied(.method)
                }
                executor(authored, completion)
            case .keys(let principal, let admission, let snapshot):
                authored.actor = principal.name
                guard
                    let permitted = permit(
                        body, principal, admission, snapshot, context, completion)
                else { return }
                submit(
                    executor, permitted,
                    writable: principal.privileges.writable(in: context.keyspace),
                    authored)
            }
        } catch {
            completion(.failure(denied(error, [], context)))
        }
    }

    package func submit(
        together commands: [(body: Command.Body, completion: ProposalCompletion)],
        _ context: RequestContext
    ) {
        switch try? authority(context) {
        case .open where anonymousAccess(context) == nil: store.submit(together: commands, context)
        case .keys(let principal, let admission, let snapshot):
            var authored = context
            authored.actor = principal.name
            var batch: [(body: Command.Body, completion: ProposalCompletion)] = []
            for (body, completion) in commands {
                guard
                    let permitted = permit(
                        body, principal, admission, snapshot, context, completion)
                else { continue }
                if permitted.uncheckedLeases.isEmpty {
                    batch.append((body, permitted.completion))
                } else {
                    submit(
                        proposing(body), permitted,
                        writable: principal.privileges.writable(in: context.keyspace), authored)
                }
            }
            store.submit(together: batch, authored)
        case .open, .unconfirmed, .method, nil:
            for (body, completion) in commands { submit(body, context, completion: completion) }
        }
    }

    /// - Returns: nil if `completion` has been called with a denial.
    private func permit(
        _ body: Command.Body, _ principal: Principal, _ admission: Admission,
        _ snapshot: PolicySnapshot,
        _ context: RequestContext, _ completion: @escaping ProposalCompletion
    ) -> Permitted? {
        let (access, keyspace) = (body.access, context.keyspace)
        do throws(AccessDenial) {
            guard let access else { throw .permissionDenied(.method) }
            let reservation =
                admission.isStream
                ? try controller.tenants.request(by: principal, bytes: body.valueBytes) : nil
            if let denial = principal.privileges.denial(of: access, in: keyspace) { throw denial }
            let right = principal.privileges.recordRight(writing: access.writes, in: keyspace)
            if let denial = principal.privileges.denial(needing: right) { throw denial }
            if access.deletesEverything, snapshot.policy.twoPerson.isEnabled, !admission.isApproved
            {
                throw .permissionDenied(.approvalOfDeletion)
            }
            let override = controller.countBypass(needing: right, by: principal)
            let readOverride = controller.countBypass(
                reading: access.reads, in: keyspace,
                by: principal)
            let audited: ProposalCompletion = try auditing(
                body, access, admission, snapshot, overrides: (override, readOverride), context,
                completion)
            let mustCheck =
                !access.leases.isEmpty && !principal.privileges.writable(in: keyspace).isEverything
            var permitted = Permitted(
                completion: audited, uncheckedLeases: mustCheck ? access.leases : [])
            guard let reservation else { return permitted }
            permitted.completion = { result in
                reservation.release()
                audited(result)
            }
            return permitted
        } catch {
            completion(
                .failure(denied(error, (access?.writes ?? []) + (access?.reads ?? []), context)))
            return nil
        }
    }

    /// Audits what the command reads, and returns a completion that audits its outcome first.
    private func auditing(
        _ body: Command.Body, _ access: KeyAccess, _ admission: Admission,
        _ snapshot: PolicySnapshot,
        overrides: (write: String?, read: String?) = (nil, nil), _ context: RequestContext,
        _ completion: @escaping ProposalCompletion
    ) throws(AccessDenial) -> ProposalCompletion {
        let auditsWrites: Bool =
            overrides.write != nil
            || snapshot.auditing(of: context.keyspace).writes
                && !(access.writes.isEmpty && access.leases.isEmpty)
        // A write can return or compare values.
        let auditsReads: Bool =
            overrides.read != nil
            || snapshot.auditing(of: context.keyspace).reads && !access.reads.isEmpty
                && !(access.writes.isEmpty && body.checks.isEmpty)
        guard auditsWrites || auditsReads else { return completion }
        guard !controller.audit.isFull else { throw .auditUnavailable }
        if auditsReads {
            record(reading: access.reads, admission, override: overrides.read, context)
        }
        var entry = AuditEntry(
            .write, actor: admission.principal?.name, operation: admission.entry.name, context)
        entry.detail = overrides.write ?? ""
        return { [audit = controller.audit, entry] result in
            if auditsWrites { audit.append(entry.completed(access, result)) }
            guard audit.mustWait else { return completion(result) }
            // The write may have been applied, so it must not look refused.
            audit.whenAccessesAreDurable { completion($0 ? result : .failure(.outcomeUnknown)) }
        }
    }

    /// As in etcd, revoking a lease or attaching a key to it needs permission to write all its keys.
    private func submit(
        _ executor: @escaping CommandExecutor, _ permitted: Permitted, writable: KeySet,
        _ context: RequestContext
    ) {
        let (leases, completion) = (permitted.uncheckedLeases, permitted.completion)
        guard !leases.isEmpty else { return executor(context, completion) }
        @Sendable func firstDenied(_ reader: RecordReader) throws(RecordReadFailure) -> Bytes? {
            for lease in Set(leases) {
                if let key = try reader.firstKey(of: lease, where: { !writable.covers(.key($0)) }) {
                    return key
                }
            }
            return nil
        }
        store.scan(
            mode: .linearizable, context, firstDenied,
            completion: { [self] result in
                switch result {
                case .success(nil): executor(context, completion)
                case .success(let key?):
                    completion(
                        .failure(
                            denied(
                                .permissionDenied(.leaseKeys(context.keyspace)), [.key(key)],
                                context)))
                case .failure(let error): completion(.failure(AccessController.beforeWrite(error)))
                }
            })
    }

    /// Follows a compaction that was submitted, and reveals nothing.
    package func whenRemoved(
        through revision: Revision, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, NodeError>) -> Void
    ) {
        store.whenRemoved(through: revision, context, completion: completion)
    }
}

extension Command.Body {
    fileprivate var checks: [RecordCheck] {
        if case .write(let batch, _) = self { batch.checks } else { [] }
    }

    /// A failed check names a record in its scope, so the caller must be allowed to read all of that.
    fileprivate var access: KeyAccess? {
        var access = KeyAccess(self)
        for check in checks {
            switch check.scope {
            case .keys(let range): access?.reads.append(range)
            case .term: access?.reads.append(.everything)
            }
        }
        return access
    }

    /// Of a pipeline's write.
    fileprivate var valueBytes: Int {
        guard case .write(let batch, _) = self else { return 0 }
        let expected = batch.checks.lazy.flatMap(\.expected).reduce(0) { $0 + $1.key.count }
        return batch.writes.reduce(expected) { bytes, write in
            guard case .put(let value, _, _) = write.change else { return bytes + write.key.count }
            return bytes + write.key.count + value.count
        }
    }
}

extension AuditEntry {
    func completed(_ access: KeyAccess, _ result: Result<CommandOutcome, NodeError>)
        -> AuditEntry
    {
        var entry = self
        entry.keys = access.writes
        if !access.leases.isEmpty {
            let leases: [String] = access.leases.map { "lease \($0)" }
            entry.detail = (detail.isEmpty ? leases : [detail] + leases).joined(separator: " ")
        }
        switch result {
        case .success(let outcome):
            // A write across shards has no revision of its own.
            if case .success(.write(let answer)) = outcome.result, outcome.revision == .none {
                entry.outcome =
                    if case .written = answer.outcome { "committed" } else { "refused" }
            } else if case .success = outcome.result {
                entry.outcome = "revision \(outcome.revision)"
            } else {
                entry.outcome = "refused"
            }
        case .failure(.outcomeUnknown), .failure(.zonesMissing): entry.outcome = "unknown"
        case .failure: entry.outcome = "refused"
        }
        return entry
    }
}
