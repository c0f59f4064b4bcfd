import BackupRepository
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import Threading

/// Which parts of a point's index a restore uses. By default it uses none.
struct IndexPlan: Sendable {
    var dropped = PositionSet.everything
    /// As in `IndexAudit`. Without the blocks, the postings are sorted out of the entries.
    var entryPacks: [Int] = []
    var blockPacks: [Int]?
    var copiedDigest: UInt64?
}

/// The derived index of a group: a point's entries and blocks as they are, merged with those of the derived records.
extension GroupBuild {
    /// Decides which archived entries are used, and derives the entries that are still missing.
    ///
    /// - Parameter copy: as for `audit`. It is used only if no record has changed since the point.
    func prepareIndex(copyingTo copy: Emit? = nil) async throws -> IndexPlan {
        if let plan { return plan }
        var chosen = IndexPlan()
        var missing: (lower: Bytes, upper: Bytes?)?
        if loader.index?.derivedAfter ?? .none > .none { missing = ([], nil) }
        if let archive {
            let isUnchanged = lanes.allSatisfy { $0.entries.count + $0.failed.count == 0 }
            let audit = try await audit(
                archive, copyingTo: isUnchanged ? copy : nil)
            if accepts(audit) {
                chosen = IndexPlan(
                    dropped: audit.join.dropped, entryPacks: audit.entryPacks,
                    blockPacks: audit.blockPacks, copiedDigest: audit.copiedDigest)
                missing = audit.join.missing.map { ($0.lower, $0.upper) }
            }
        }
        if let missing {
            try await deriveTerms(at: chosen.dropped, from: missing.lower, through: missing.upper)
        }
        plan = chosen
        return chosen
    }

    private func accepts(_ audit: IndexAudit) -> Bool {
        let subject = "keyspace \(keyspace.id): the point's search index"
        if let fault = audit.fault {
            workspace.warn(
                "\(subject) is FORGED OR DAMAGED: \(fault). It is derived from the records instead. Find out who could write this backup"
            )
        } else if audit.isTooChanged {
            workspace.note(
                "\(subject) is derived again, because too many records have changed since")
        } else {
            workspace.note("\(subject) covers \(audit.join.reused) of \(tally.records) records")
            return true
        }
        return false
    }

    /// A second pass over the records between two keys.
    private func deriveTerms(at positions: PositionSet, from lower: Bytes, through upper: Bytes?)
        async throws
    {
        try await OrderedJobs.run { jobs in
            let batches = try batches(after: lower.count > 1 ? Bytes(lower.dropLast()) : nil)
            var bytes = 0
            while let batch = try await batches.next() {
                try await run(in: jobs) { [loader] lane in
                    try loader.deriveTerms(of: batch, at: positions) {
                        try lane.add($0)
                    }
                }
                if let upper, !batch.upper.lexicographicallyPrecedes(upper) { break }
                bytes += batch.pieces.reduce(0) { $0 + $1.count }
                workspace.progress("indexing \(keyspace.id), in MiB of records", bytes >> 20, of: 0)
            }
        }
    }

    /// - Returns: the digest of the entries.
    func streamDerived(_ plan: IndexPlan, to emit: @escaping Emit) async throws -> UInt64 {
        guard loader.index != nil else { return 0 }
        let (digest, runs) = try await streamEntries(plan, to: emit)
        try await drain(try await cursor(of: lanes.map(\.failed)), to: emit)
        try await streamPostings(plan, runs, to: emit)
        return digest
    }

    private typealias Run = (ScratchFile?, Range<Int>)

    /// - Returns: also the runs of the postings that no block has, in the order of their positions.
    private func streamEntries(_ plan: IndexPlan, to emit: @escaping Emit) async throws -> (
        UInt64, [Run]
    ) {
        let derived = try await cursor(of: lanes.map(\.entries))
        var (digest, runs) = (UInt64(0), [Run]())
        try await OrderedJobs.run { jobs in
            func write(_ slice: IndexSlice) async throws {
                try await run(in: jobs) { [loader, digestHash] lane -> (ShardLoader.Entries, Run) in
                    var entries = try loader.entryRows(
                        slice, dropping: plan.dropped, invertsArchived: plan.blockPacks == nil,
                        pieceBytes: Self.pieceBytes, hash: digestHash, seed: .random(in: 0 ... .max)
                    )
                    let run: Run = try lane.postings.store(run: entries.run)
                    entries.run = []
                    return (entries, run)
                } then: { entries, run in
                    digest &+= entries.digest
                    if !run.1.isEmpty { runs.append(run) }
                    for piece in entries.pieces { try await emit(piece) }
                }
            }
            try await forEachPack(plan.entryPacks, "entries") {
                try await derived.forEachSlice(with: $0, bytesTarget: runBytes, write)
            }
            try await derived.forEachSlice(with: nil, bytesTarget: runBytes, write)
        }
        return (digest, runs)
    }

    private func streamPostings(_ plan: IndexPlan, _ runs: [Run], to emit: @escaping Emit)
        async throws
    {
        let inverted = try await offload { try ExternalSorter.Cursor(runs) }
        // Each step is awaited, so only one thread uses it at a time.
        nonisolated(unsafe) let merge = PostingMerge(loader, dropping: plan.dropped) {
            try inverted.nextPiece(bytesTarget: 16 << 10)?.rows
        }
        var bytes = 0
        func write(_ pack: IndexPack?) async throws {
            merge.take(pack)
            while let rows = try await offload({ try merge.next(bytesTarget: Self.pieceBytes) }) {
                try Task.checkCancellation()
                try await emit(rows)
                bytes += rows.bytes.count
                workspace.progress(
                    "writing the postings of \(keyspace.id), in MiB", bytes >> 20, of: 0)
            }
        }
        try await TaskScope.run { try await forEachPack(plan.blockPacks ?? [], "blocks", write) }
        try await write(nil)
    }

    /// The audit has read these packs, so a failure now ends the restore. The next run then does without the pack.
    private func forEachPack(
        _ numbers: [Int], _ contents: String, _ body: (IndexPack) async throws -> Void
    ) async throws {
        guard let archive else { return }
        var packs = archive.prefetching(numbers) { try await archive.read($0) { $0 } }
        var done = 0
        while let pack = try await packs.next() {
            try await body(pack)
            done += 1
            workspace.progress(
                "copying the index \(contents) of \(keyspace.id)", done, of: numbers.count)
        }
    }
}
