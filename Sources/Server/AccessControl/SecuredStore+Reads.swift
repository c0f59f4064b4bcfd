import AccessModel
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

extension SecuredStore {
    private static let feed = EntryPoint.methods[MethodPath.Records.feed]?.name

    package func authorize(reading ranges: [KeyRange], _ context: RequestContext) throws(EtcdError)
        -> RequestContext
    {
        do { return try authorized(reading: ranges, context) } catch { throw EtcdError(error) }
    }

    func authorized(reading ranges: [KeyRange], _ context: RequestContext) throws(NodeError)
        -> RequestContext
    {
        guard controller.isEnabled else {
            do { try auditAnonymous(reading: ranges, context) } catch {
                throw denied(error, ranges, context)
            }
            return context
        }
        let admission = context.ticket as? Admission
        let isFeed = admission?.isStream == true && admission?.entry.name == Self.feed
        do throws(AccessDenial) {
            if let watch = try check(reading: ranges, isWatch: isFeed, context), let admission,
                let range = ranges.first
            {
                admission.stream.withLock {
                    $0.followed = $0.followed ?? (context.keyspace, range, watch)
                }
                controller.review(admission, under: controller.cache.snapshot)
            }
        } catch {
            throw .denied(error)
        }
        // Authentication may have been disabled since the first line, and then nothing was checked.
        var authorized = context
        authorized.isReadAuthorized = controller.isEnabled
        return authorized
    }

    /// Checks, counts and audits one read.
    ///
    /// - Returns: the reservation of a watch.
    func check(reading ranges: [KeyRange], isWatch: Bool, _ context: RequestContext)
        throws(AccessDenial) -> Tenants.Reservation?
    {
        do throws(AccessDenial) {
            let authority = try authority(context)
            if case .method = authority, context.keyspace == .system,
                ranges.contains(where: Privileges.secretSystemKeys.intersects)
            {
                throw .secretKeys
            }
            guard case .keys(let principal, let admission, let snapshot) = authority else {
                try auditAnonymous(reading: ranges, context)
                return nil
            }
            let (privileges, keyspace) = (principal.privileges, context.keyspace)
            if admission.isStream { _ = try controller.tenants.request(by: principal, bytes: 0) }
            guard !ranges.isEmpty else {
                guard
                    privileges.hasPermissions(in: keyspace) || privileges.duties.contains(.monitor)
                else { throw .permissionDenied(.anyPermission(keyspace)) }
                return nil
            }
            if let denial = privileges.denial(reading: ranges, in: keyspace) { throw denial }
            let watch = isWatch ? try controller.tenants.watch(by: principal) : nil
            let override = controller.countBypass(
                reading: ranges, in: keyspace, by: principal)
            if snapshot.auditing(of: keyspace).reads || override != nil {
                guard !controller.audit.isFull else { throw .auditUnavailable }
                record(reading: ranges, admission, override: override, context)
            }
            return watch
        } catch {
            _ = denied(error, ranges, context)
            throw error
        }
    }

    func record(
        reading ranges: [KeyRange], _ admission: Admission, override: String? = nil,
        _ context: RequestContext
    ) {
        var entry = AuditEntry(
            .read, actor: admission.principal?.name, operation: admission.entry.name, context)
        (entry.keys, entry.detail) = (ranges, override ?? "")
        controller.audit.append(entry)
    }

    private func auditAnonymous(reading ranges: [KeyRange], _ context: RequestContext)
        throws(AccessDenial)
    {
        guard !ranges.isEmpty, let admission = anonymousAccess(context),
            controller.auditing(of: context.keyspace).reads
        else { return }
        guard !controller.audit.isFull else { throw .auditUnavailable }
        record(reading: ranges, admission, context)
    }

    /// Goes by the request's ticket. The records have been read, so the entry is due even if the user has been deleted
    /// or authentication disabled since the check.
    package func audit(returning keys: @autoclosure () -> [Bytes], _ context: RequestContext) {
        guard let ticket = context.ticket as? Admission, ticket.entry.requirement == .keys,
            ticket.principal != nil || context.keyspace.isFHIR
        else { return }
        let override: String? = ticket.principal.flatMap {
            controller.countBypass(
                reading: [.everything], returning: keys().map(KeyRange.key), in: context.keyspace,
                by: $0)
        }
        guard
            override != nil || ticket.auditsReads(of: context.keyspace)
                || controller.auditing(of: context.keyspace).reads
        else { return }
        record(reading: keys().map(KeyRange.key), ticket, override: override, context)
        ticket.auditsScans.store(true, ordering: .releasing)
    }

    private func mayAudit(reading keyspace: KeyspaceID) -> Bool {
        let snapshot: PolicySnapshot = controller.cache.snapshot
        return snapshot.auditing(of: keyspace).reads
            || keyspace.isFHIR && snapshot.enforcesRecordPolicy
    }

    /// Whether a read that may be audited waits for the entries so far, which include its own.
    func waitsForAudit(reading keyspace: KeyspaceID) -> Bool {
        controller.audit.mustWait && mayAudit(reading: keyspace)
    }

    func whenAudited(_ completion: @escaping @Sendable (NodeError?) -> Void) {
        controller.audit.whenAccessesAreDurable { [controller] isDurable in
            if !isDurable { controller.countDenial(AccessDenial.auditUnavailable.code) }
            completion(isDurable ? nil : .denied(.auditUnavailable))
        }
    }

    /// Calls `completion` with nil if the read may go ahead.
    func whenReadable(
        _ context: RequestContext, needsQuorum: Bool,
        _ completion: @escaping @Sendable (NodeError?) -> Void
    ) {
        var completion: @Sendable (NodeError?) -> Void = completion
        do throws(AccessDenial) {
            if anonymousAccess(context) != nil, mayAudit(reading: context.keyspace) {
                if !context.isReadAuthorized, controller.audit.isFull { throw .auditUnavailable }
                completion = { [self, completion] in
                    $0 == nil && controller.audit.mustWait
                        ? whenAudited(completion) : completion($0)
                }
            }
            switch try authority(context) {
            case .open, .method: break
            case .unconfirmed:
                // A member without a quorum serves what it had applied while authentication was off.
                if needsQuorum || !controller.isKnownOpen { return whenConfirmedOpen(completion) }
            case .keys(let principal, let admission, _):
                if !context.isReadAuthorized {
                    if let denial = principal.privileges.denial(
                        reading: [.everything], in: context.keyspace)
                    {
                        throw denial
                    }
                    let overrides: Bool =
                        admission.enforcesRecordPolicy
                        && principal.privileges.recordRight(
                            reading: [.everything], in: context.keyspace) != nil
                    if admission.auditsReads(of: context.keyspace) || overrides,
                        controller.audit.isFull
                    {
                        throw .auditUnavailable
                    }
                }
                if waitsForAudit(reading: context.keyspace) { return whenAudited(completion) }
            }
        } catch {
            return completion(denied(error, [], context))
        }
        completion(nil)
    }

    private func needsNoCheck(_ context: RequestContext) -> Bool {
        controller.cache.wasConfirmed && !controller.isEnabled && anonymousAccess(context) == nil
    }

    /// While authentication is off, anybody may read keyspace `system`. The write that enables it holds the token key,
    /// and may be applied before this member's copy of the policy follows.
    private func exposesSecrets(_ context: RequestContext) -> Bool {
        context.keyspace == .system && !context.isReadAuthorized && !isForDuty(context)
    }

    private func whileOpen(_ reader: RecordReader) -> Result<RecordReader, NodeError> {
        controller.cache.isEnabled(asSeenBy: reader)
            ? .failure(.denied(.secretKeys)) : .success(reader)
    }

    /// The other side of a transfer may have newer records.
    private static func unlessClosed(_ reader: RecordReader) -> Result<RecordReader, NodeError> {
        reader.transfer.phase == .serving ? .success(reader) : .failure(.refused(.closed))
    }

    package func read(_ mode: ReadMode, _ context: RequestContext, run: @escaping ReadCompletion) {
        var checked = run
        if exposesSecrets(context) {
            checked = { [self] in run($0.flatMap(whileOpen)) }
        } else if case .linearizable = mode, !context.readsWhileClosed {
            checked = { run($0.flatMap(Self.unlessClosed)) }
        }
        if needsNoCheck(context) { return store.read(mode, context, run: checked) }
        let needsQuorum =
            switch mode {
            case .linearizable, .reaching, .probe(linearizable: true): true
            case .serializable, .feed, .probe(linearizable: false): false
            }
        whenReadable(context, needsQuorum: needsQuorum) { [store, checked] error in
            if let error { return run(.failure(error)) }
            store.read(mode, context, run: checked)
        }
    }

    package func read(
        consistency: ReadConsistency, _ context: RequestContext,
        run: @escaping @Sendable (Result<(RecordReader, staleness: Duration?), NodeError>) -> Void
    ) {
        var checked = run
        if exposesSecrets(context) {
            checked = { [self] found in
                run(found.flatMap { read in whileOpen(read.0).map { _ in read } })
            }
        } else if consistency != .applied {
            checked = { run($0.flatMap { read in Self.unlessClosed(read.0).map { _ in read } }) }
        }
        if needsNoCheck(context) {
            return store.read(consistency: consistency, context, run: checked)
        }
        whenReadable(context, needsQuorum: consistency != .applied) { [store, checked] error in
            if let error { return run(.failure(error)) }
            store.read(consistency: consistency, context, run: checked)
        }
    }

    /// The reader comes from `read`, which has checked the request.
    package func scan<Value: Sendable>(
        _ found: Result<RecordReader, NodeError>, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        guard let admission = context.ticket as? Admission, admission.entry.requirement == .keys,
            admission.auditsReads(of: context.keyspace) || mayAudit(reading: context.keyspace)
        else { return store.scan(found, context, body, completion: completion) }
        store.scan(found, context, body) { [self] result in
            guard admission.auditsScans.load(ordering: .acquiring), controller.audit.mustWait else {
                return completion(result)
            }
            whenAudited { completion($0.map(Result.failure) ?? result) }
        }
    }

    package func beginRound(of keyspace: KeyspaceID, among rounds: SharedRounds) {
        store.beginRound(of: keyspace, among: rounds)
    }

    package func attemptInMemory(_ body: () -> Bool) -> Bool { store.attemptInMemory(body) }

    package func failed(_ failure: RecordReadFailure, of reader: RecordReader) -> NodeError {
        store.failed(failure, of: reader)
    }
}
