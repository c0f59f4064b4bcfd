import BackupRepository
import Cryptography
import FHIRCore
import Primitives
import RecordModel
import SpineClient

/// Undoes the writes of a period in a live cluster, by writing the earlier contents as new versions.
///
/// The plan is kept in a scratch file. Each write is conditional on the record's revision, so a record that changes
/// meanwhile is kept.
package final class RevertPlan {
    package enum Action: UInt8, CaseIterable, Sendable {
        /// Write the earlier contents.
        case restore
        /// The record was created in the period.
        case delete
        /// It was changed again after the period, or by an actor who is not selected.
        case keepChangedLater
        /// It belonged to a lease, whose owner decides about it.
        case keepLeased
        /// It already has the earlier contents, as after an interrupted revert.
        case none
        /// It was expunged, which a revert never undoes.
        case keepExpunged
    }

    package struct Step: Sendable {
        package var keyspace: KeyspaceID
        package var key: Bytes
        package var action: Action
        /// The record's modRevision at the end of the period; 0 if it was deleted.
        var expected: Int64
        /// nil if it did not exist before the period.
        var earlier: Record?
        /// The revision of the deletion to undo, if it is one. Only known while the plan is made.
        var deletion: Int64?
        /// The value at `expected`. Only known while the plan is made.
        var undone: Bytes?
        /// The revision of the last put to undo, if it has a lease. That version can vanish at any time.
        var leasedPut: Int64?

        var isWrite: Bool { action == .restore || action == .delete }
        var isOfResource: Bool { keyspace.isFHIR && ResourceKey(key) != nil }
    }

    private static let concurrency = 32

    private let steps: ExternalSorter
    private let clients: [KeyspaceID: SpineClient]
    private let workspace: Workspace
    /// The keyspaces in which the plan writes.
    private var written: Set<KeyspaceID> = []
    package private(set) var counts: [Action: Int] = [:]
    /// Covers the cluster and every step. It stays the same while the plan is being applied.
    package private(set) var hash = ""

    /// - Parameter clients: one for each of `selection.keyspaces(of: source)`.
    package init(
        undoing period: ClosedRange<UTCTime>, of source: any RestoreSource, selection: RecordScope,
        cluster: UInt64, keyspaces: RevertedKeyspaces,
        clients: [KeyspaceID: SpineClient], workspace: Workspace
    ) async throws {
        try selection.check(source)
        self.clients = clients
        self.workspace = workspace
        steps = ExternalSorter(scratch: workspace.scratch)
        let hasher = try RunningSHA256()
        try hasher.update(Bytes("spine revert plan 1 \(cluster)\n".utf8))
        let permissions = try await RevertPermissions(asking: clients.values.first)
        var batch: [Step] = []
        func flush() async throws {
            for step in try await concurrently(batch, Self.checked) {
                if step.isWrite {
                    try permissions.check(step)
                    written.insert(step.keyspace)
                }
                var hashed = step
                if step.action == .none { hashed.action = step.earlier == nil ? .delete : .restore }
                // The end of a lease does not change the plan.
                hashed.expected = step.leasedPut ?? step.expected
                if step.action != .keepLeased {
                    try hasher.update(Self.key(step) + Self.encode(hashed))
                }
                try steps.add(key: Self.key(step)[...], value: Self.encode(step)[...])
                counts[step.action, default: 0] += 1
            }
            batch = []
            workspace.progress("comparing records with the cluster", steps.count, of: 0)
        }
        for keyspace in selection.keyspaces(of: source) {
            let scan = try RevertScan(source, keyspace, undoing: period, selection)
            var isChecked = false
            while let step = try await scan.next() {
                if !isChecked { try await keyspaces.check(keyspace.whole) }
                isChecked = true
                batch.append(step)
                if batch.count == Self.concurrency { try await flush() }
            }
        }
        try await flush()
        hash = Hex.encode(try hasher.finish())
    }

    /// The archive is a few seconds behind the cluster.
    @Sendable private static func checked(_ step: Step, _ client: SpineClient) async throws -> Step
    {
        guard step.action != .keepLeased, step.action != .keepExpunged else { return step }
        var step = step
        let found = try await client.record(step.key)
        let live = found.map { found in
            Record(
                key: found.key, value: found.value, createRevision: .none,
                modRevision: Revision(found.modRevision), version: 0,
                timestamp: .zero,
                terms: found.terms.map { IndexTerm(name: $0.name, value: $0.value) },
                contentType: Bytes(found.contentType.utf8))
        }
        let hasUndoneLease = found != nil && found?.modRevision == step.leasedPut
        if haveSameContents(live, step.earlier), !hasUndoneLease {
            step.action = .none
        } else if live == nil, step.action == .restore, step.expected == step.leasedPut {
            // The lease has ended since. Compaction may have removed the versions that show it.
            let newest = try await client.history(of: step.key, parts: .keys, limit: 2).changes
            if newest.contains(where: \.isExpunge) {
                step.action = .keepExpunged
            } else if newest.count == 2, case .put(let put) = newest[1].version,
                put.modRevision != step.leasedPut
            {
                step.action = .keepChangedLater
            }
            step.expected = 0
        } else if live?.modRevision.rawValue ?? 0 != step.expected
            || step.undone.map({ $0 != live?.value }) == true
        {
            // Another history, such as that of a re-created keyspace, can have the same revision.
            step.action = .keepChangedLater
        } else if step.action == .restore, let deletion = step.deletion,
            let newest = try await client.history(of: step.key, parts: .keys, limit: 1).changes
                .first,
            case .deletion(let revision) = newest.version, revision > deletion
        {
            // A missing record has no revision that the write could be conditional on.
            step.action = newest.isExpunge ? .keepExpunged : .keepChangedLater
        }
        return step
    }

    private func concurrently(
        _ batch: [Step], _ work: @escaping @Sendable (Step, SpineClient) async throws -> Step
    ) async throws -> [Step] {
        var results = Prefetcher(batch, countMax: Self.concurrency) { [clients] step in
            guard let client = clients[step.keyspace] else {
                preconditionFailure("no client for \(step.keyspace)")
            }
            return try await work(step, client)
        }
        var done: [Step] = []
        while let step = try await results.next() { done.append(step) }
        return done
    }

    /// In key order.
    package func forEach(_ body: (Step) async throws -> Void) async throws {
        let cursor = try steps.cursor()
        while let (key, value) = try cursor.next() {
            var reader = ByteReader(value)
            let action = Action(rawValue: try reader.read(UInt8.self, "action")) ?? .none
            let expected = try reader.read(Int64.self, "revision")
            var row = try reader.readLengthPrefixed("row")
            let leasedPut = reader.remaining > 0 ? try reader.read(Int64.self, "revision") : nil
            let name = key.prefix { $0 != 0 }
            try await body(
                Step(
                    keyspace: KeyspaceID(nameOrShard: String(decoding: name, as: UTF8.self))
                        ?? .default,
                    key: Bytes(key.dropFirst(name.count + 1)),
                    action: action,
                    expected: expected,
                    earlier: row.isEmpty ? nil : try RowView(taking: &row).record(),
                    leasedPut: leasedPut))
        }
    }

    /// - Parameter each: receives every step with what became of it.
    package func apply(_ each: (Step) -> Void) async throws {
        var sessions: [KeyspaceID: SpineSession] = [:]
        for (keyspace, client) in clients where written.contains(keyspace) && !keyspace.isShard {
            sessions[keyspace] = try await client.openSession()
        }
        var (batch, done) = ([Step](), [Action: Int]())
        func flush() async throws {
            for step in try await concurrently(
                batch,
                { [sessions] step, client in
                    try await Self.write(step, client, sessions[step.keyspace])
                }
            ) {
                done[step.action, default: 0] += 1
                each(step)
            }
            batch = []
            workspace.progress("reverting records", done.values.reduce(0, +), of: steps.count)
        }
        var failure: (any Error)?
        do {
            try await forEach { step in
                batch.append(step)
                if batch.count == Self.concurrency { try await flush() }
            }
            try await flush()
        } catch {
            workspace.note("the revert is not finished: run this command again")
            failure = error
        }
        for session in sessions.values { await session.close() }
        if let failure { throw failure }
        counts = done
    }

    private static func write(_ step: Step, _ client: SpineClient, _ session: SpineSession?)
        async throws -> Step
    {
        guard step.isWrite else { return step }
        if step.isOfResource, let isWritten = try await reinstate(step, client) {
            if isWritten { return step }
            // The call may have been repeated after it took effect.
            var step = step
            if try await checked(step, client).action != .none { step.action = .keepChangedLater }
            return step
        }
        guard let session else {
            throw BackupProblem(
                .refused,
                "partition \(step.keyspace) takes only FHIR resources; leave the other keys out with --prefix"
            )
        }
        let condition = [SpineCondition.modRevision(step.expected)]
        let write =
            step.earlier.map {
                SpineWrite.put(
                    step.key, $0.value,
                    contentType: String(decoding: $0.contentType, as: UTF8.self),
                    terms: $0.terms.map { SpineTerm(name: $0.name, value: $0.value) }, if: condition
                )
            } ?? .delete(step.key, if: condition)
        var step = step
        guard case .conflict = try await session.write([write]) else { return step }
        if step.expected == step.leasedPut {
            let again = try await checked(step, client)
            if again.expected == 0 { return try await Self.write(again, client, session) }
        }
        step.action = .keepChangedLater
        return step
    }

    /// nil for a deletion that a member of release 0.2.0 has rejected. The key-value API can delete the resource too,
    /// but its audit entry names no patient.
    private static func reinstate(_ step: Step, _ client: SpineClient) async throws -> Bool? {
        let deletion = RecordVersion(
            key: step.key, modRevision: Revision(step.expected), subRevision: 0, timestamp: .zero,
            kind: .deletion)
        do throws(SpineError) {
            return try await client.reinstate(
                row: step.earlier.map(row) ?? VersionRow.encode(deletion), over: step.expected)
        } catch {
            guard step.earlier == nil, error.code == .invalidArgument else { throw error }
            return nil
        }
    }

    private static func key(_ step: Step) -> Bytes { step.keyspace.name.utf8 + [0] + step.key }

    private static func encode(_ step: Step) -> Bytes {
        var writer = ByteWriter()
        writer.write(step.action.rawValue)
        writer.write(step.expected)
        writer.writeLengthPrefixed(step.earlier.map(row) ?? [])
        if let leasedPut = step.leasedPut { writer.write(leasedPut) }
        return writer.bytes
    }

    private static func row(_ record: Record) -> Bytes {
        VersionRow.encode(
            RecordVersion(
                key: record.key, modRevision: record.modRevision, subRevision: 0,
                timestamp: record.timestamp, kind: .put(record)))
    }
}

extension RestorePlan {
    /// Everything that the archive knows, from a point that was cut before the period.
    package init(covering period: ClosedRange<UTCTime>, in chain: Chain) throws(BackupProblem) {
        try chain.requireNoFork()
        let (spans, from, to) = (chain.spans, period.lowerBound, period.upperBound)
        guard !spans.isEmpty else {
            throw chain.problems.first?.problem
                ?? BackupProblem(.unreachable, "the repository has no complete recovery point")
        }
        let reaching = spans.filter { $0.end >= to }
        guard let earliest = reaching.first else { throw chain.unreachable(to, spans) }
        // A point that was cut after `from` has the state of that time only if no keyspace was deleted in between.
        func start(of span: Chain.Span) -> UTCTime {
            let lacksKeyspace = chain.entries.contains { entry in
                from <= entry.covered && entry.covered < span.point.covered
                    && entry.parts.contains { span.point.part($0.identity) == nil }
            }
            return lacksKeyspace ? span.point.covered : span.start
        }
        guard let fitting = reaching.last(where: { $0.start < from && start(of: $0) < from }) else {
            let before = spans.filter { $0.start < from && from <= $0.end }.map(\.end).max()
            throw BackupProblem(
                .unreachable,
                "the archive does not lead from \(from) to \(to); the earliest reachable start is \(start(of: earliest).adding(microseconds: 1))"
                    + (before.map { ", and the latest reachable end is \($0)" } ?? ""))
        }
        self.init(fitting, chain)
    }
}
