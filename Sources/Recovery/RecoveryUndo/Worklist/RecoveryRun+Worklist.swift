import BackupRepository
import FHIRSearch
import Foundation
import Primitives
import RecordModel
import RecoveryReconciliation
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

/// Closes items of the worklist.
extension RecoveryRun {
    /// Ends the items as they were listed, with their holds and marks, and takes them off the list without a new comparison.
    package mutating func accept(_ ids: [String]) async throws {
        try await requireRecovered()
        let rest = Worklist.Writer(scratch: workspace.scratch)
        var chosen: [WorkItem] = []
        let list: Worklist? = try Worklist.read(in: directory) {
            if ids.contains($0.id) { chosen.append($0) } else { try rest.add($0) }
        }
        try requireListed(ids, among: chosen.map(\.id))
        if let item = chosen.first(where: { $0.unaccounted && $0.kind == .administration }) {
            throw BackupProblem(
                .refused,
                "item \(item.id) is an excluded user's change, which must be undone and cannot be accepted; nothing was done"
            )
        }
        try await end(chosen)
        let left: Worklist = try rest.write(
            into: directory, compared: list?.totals.compared ?? .now,
            limitation: list?.totals.limitation)
        // The progress has the account of the run, which a check may have outdated.
        (report.account, report.outstanding) = (nil, nil)
        report.steps.removeAll { $0.step == .reconcile }
        try show(left)
    }

    /// Writes the clean values of unaccounted records. It compares before, since no file has those values, and afterwards.
    package mutating func revert(items ids: [String]) async throws {
        try await requireRecovered()
        let found: [String: OpenRecord] = try await compare(into: .currentDifferences, wanting: ids)
            .wanted
        try requireListed(ids, among: Array(found.keys))
        if let id = ids.first(where: { found[$0]?.repair == nil }) {
            throw BackupProblem(
                .refused,
                "item \(id) has no clean version that is safe to write; correct the record by hand, and use its own command; nothing was done"
            )
        }
        for (_, open) in found.sorted(by: { $0.key < $1.key }) {
            guard let repair = open.repair else { continue }
            var item = try WorkItem(open)
            item.ending?.throughMicroseconds = try await write(repair, of: open)
            try await end([item])
        }
        try await check()
    }

    /// - Returns: the timestamp of the new version.
    private func write(_ repair: OpenRecord.Repair, of open: OpenRecord) async throws -> UInt64 {
        let step = RevertPlan.Step(
            keyspace: repair.group, key: open.key,
            action: repair.record == nil ? .delete : .restore, expected: repair.expected,
            earlier: open.keyspace.isFHIR
                ? repair.record.map(RevertScan.asNewFHIRVersion) : repair.record)
        let groups: [KeyspaceID] = Set([repair.group, open.keyspace]).sorted()
        let done: RevertPlan.Step = try await correcting.run(keyspaces: groups[...]) { clients in
            let session: (any RecoveryWrites)? =
                step.isOfResource ? nil : try await clients[repair.group]?.openWrites()
            let done: RevertPlan.Step = try await RevertWriter(clients).write(step, session)
            await session?.close()
            return done
        }
        guard done.action == step.action else {
            throw BackupProblem(
                .refused,
                "\(CSV.escaped(String(decoding: open.key, as: UTF8.self))) in \(open.keyspace) was not reverted (\(done.action.words)); run `spinectl recover check` again"
            )
        }
        return try await target.reading { cluster in
            // The write chooses the partition of a resource that was absent.
            let all: [KeyspaceID] =
                repair.expected > 0
                ? [repair.group]
                : try await cluster.survey().groups.map(\.id).filter { $0.whole == open.keyspace }
            var newest: UInt64 = open.newestMicroseconds
            for group in all {
                let found: [KeyHistory] = try await cluster.histories(
                    of: [open.key], in: group, limit: 64)
                let own: RecordVersion? = found.first?.versions.last {
                    $0.timestamp.microseconds > open.newestMicroseconds
                }
                newest = max(newest, own?.timestamp.microseconds ?? 0)
            }
            return newest
        }
    }

    private func requireListed(_ ids: [String], among found: [String]) throws {
        guard let id = ids.first(where: { !found.contains($0) }) else { return }
        throw BackupProblem(
            .refused,
            "the worklist has no item \(CSV.escaped(id)): it is closed, or has a new cause and another id; see `spinectl recover check`; nothing was done"
        )
    }

    /// The acceptance is stored first. After an interruption the holds are still listed, and the command can be repeated.
    private func end(_ items: [WorkItem]) async throws {
        try directory.accept(items, scratch: workspace.scratch)
        for item in items {
            let holds: [WorkItem.Ending.Hold] = item.ending?.holds ?? []
            for (partition, own) in Dictionary(grouping: holds, by: \.partition) {
                for start in stride(from: 0, to: own.count, by: RecoveryHold.batchMax) {
                    var request = Spine_V1_RecoveryHolds()
                    request.partition = partition
                    request.holds = own[start...].prefix(RecoveryHold.batchMax).map { hold in
                        .with { ($0.key, $0.value) = (Data(hold.key.utf8), Data(hold.value.utf8)) }
                    }
                    _ = try await connection.run(keyspace: item.keyspace) {
                        try await $0.reconcile(
                            MethodPath.Reconcile.clearHolds, request,
                            Spine_V1_ChangeHoldsResponse.self)
                    }
                }
            }
            workspace.note("closed item \(item.id): \(CSV.escaped(item.sentence))")
        }
    }
}

/// The accepted items are a `ReviewList`. One that is no record is in keyspace `system`, with its id as the key.
extension RecoveryDirectory {
    func acceptedTasks() throws -> Set<String> {
        guard has(.acceptedList) else { return [] }
        var ids: Set<String> = []
        try ReviewList.read(self[.acceptedList]) { keyspace, key, _ in
            if keyspace == .system { ids.insert(Hex.encode(key)) }
        }
        return ids
    }

    fileprivate func accept(_ items: [WorkItem], scratch: String) throws {
        let list = ReviewList(scratch: scratch)
        if has(.acceptedList) {
            try ReviewList.read(self[.acceptedList]) { try list.add($1, in: $0, reason: $2) }
        }
        for item in items {
            guard let key = Hex.decode(item.ending?.key ?? item.id),
                let keyspace = item.ending == nil ? .system : KeyspaceID(name: item.keyspace)
            else {
                throw BackupProblem(
                    .malformed, object: self[.worklist],
                    "an item has been changed; `spinectl recover check` writes it again")
            }
            try list.add(
                key, in: keyspace,
                reason: ReviewList.acceptedPrefix + "\(item.ending?.throughMicroseconds ?? 0)")
        }
        try list.write(to: self[.acceptedList])
    }
}
