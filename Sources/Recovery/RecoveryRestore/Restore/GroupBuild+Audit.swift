import BackupRepository
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import Threading

/// What a pass over a point's index packs has found.
package struct IndexAudit {
    /// The dropped positions stay in memory, at 32 bytes for each range.
    static let droppedRangesMax = 4 << 20

    package var join = ShardLoader.Join()
    /// The numbers of the readable packs with entries.
    var entryPacks: [Int] = []
    /// Those with blocks; nil unless they have all postings of the entries.
    var blockPacks: [Int]?
    /// Why the packs are forged or damaged; nil if nothing shows that.
    package var fault: String?
    /// The digest of the entries, if the pass has copied the whole index and nothing in it needs to change.
    var copiedDigest: UInt64?

    var isTooChanged: Bool { join.dropped.rangeCount > Self.droppedRangesMax }
}

extension GroupBuild {
    /// After the pass over the records: matches the archived entries with the live versions, and the postings with the
    /// entries.
    ///
    /// - Parameter copy: receives the engine rows of the entries and blocks in ascending order, for as long as all of them
    ///   fit. They are not to be trusted unless the result has a `copiedDigest`.
    package func audit(_ archive: ArchivedIndex, copyingTo copy: Emit? = nil) async throws
        -> IndexAudit
    {
        let (hash, live) = (try KeyedHash.random(), try await cursor(of: lanes.map(\.awaiting)))
        var (audit, sequence, digest) = (IndexAudit(), PackSequence(), UInt64(0))
        var isCopying: Bool { copy != nil && !sequence.hasGap && audit.join.isExact }
        func emit(_ pieces: [PackedRows]) async throws {
            for piece in pieces where isCopying { try await copy?(piece) }
        }
        try await OrderedJobs.run { jobs in
            func join(_ slice: IndexSlice) async throws {
                try await run(in: jobs) {
                    [loader, digestHash, isCopying] lane -> (ShardLoader.Join, ShardLoader.Entries?)
                    in
                    let found = try loader.join(slice)
                    guard isCopying, found.isExact else { return (found, nil) }
                    let entries = try loader.entryRows(
                        IndexSlice(
                            slice.pack, after: slice.after, through: slice.through,
                            rows: PackedRows()),
                        dropping: PositionSet(), invertsArchived: false,
                        pieceBytes: Self.pieceBytes, hash: digestHash, seed: 0)
                    return (found, entries)
                } then: { found, entries in
                    audit.join.append(found)
                    digest &+= entries?.digest ?? 0
                    try await emit(entries?.pieces ?? [])
                }
            }
            let numbers = Array(0..<archive.packCount)
            let target: ShardLoader? = copy == nil ? nil : loader
            var packs = archive.prefetching(numbers) { [group = keyspace.id, workspace] in
                try await archive.readOrWarn($0, of: group, workspace) {
                    ($0, try $0.audit(hash, rowsFor: target))
                }
            }
            for number in numbers {
                workspace.progress(
                    "checking the index packs of \(keyspace.id)", number, of: numbers.count)
                guard let (pack, found) = try await packs.next() ?? nil else {
                    sequence.hasGap = true
                    continue
                }
                guard sequence.take(pack, found, number: number) else {
                    return audit.fault = "its packs are out of order"
                }
                if pack.positions != nil {
                    audit.entryPacks.append(number)
                    try await live.forEachSlice(with: pack, bytesTarget: 2 * runBytes, join)
                    if audit.isTooChanged { return }
                }
                guard !found.rows.isEmpty else { continue }
                // No entry follows a block, so any further version lacks one. That must stop the copy first.
                try await live.forEachSlice(with: nil, bytesTarget: runBytes, join)
                try await jobs.collect(leaving: 0)
                try await emit(found.rows)
            }
            try await live.forEachSlice(with: nil, bytesTarget: runBytes, join)
        }
        if audit.join.differing > 0 {
            audit.fault =
                "\(audit.join.differing) of \(audit.join.compared) entries that were compared differ from their records"
        } else if sequence.hasEnded, !sequence.hasGap, audit.fault == nil {
            audit.blockPacks = sequence.blockPacks
            if sequence.balance != 0 { audit.fault = "its postings are not those of its entries" }
            if isCopying, audit.fault == nil { audit.copiedDigest = digest }
        }
        return audit
    }
}

/// The rules that concern several packs of an index.
private struct PackSequence {
    var hasGap = false
    private(set) var hasEnded = false
    private(set) var blockPacks: [Int] = []
    private(set) var balance: UInt64 = 0
    private var position: VersionPosition?
    private var posting: Bytes?

    /// - Returns: false if the pack cannot follow the earlier ones.
    mutating func take(_ pack: IndexPack, _ audit: IndexPack.Audit, number: Int) -> Bool {
        guard !hasEnded else { return false }
        if let positions = pack.positions {
            guard posting == nil, position.map({ $0 < positions.lowerBound }) ?? true else {
                return false
            }
            position = positions.upperBound
        }
        if let (first, last) = audit.postings {
            guard posting?.lexicographicallyPrecedes(first) ?? true else { return false }
            posting = last
            blockPacks.append(number)
        }
        (balance, hasEnded) = (balance &+ audit.balance, pack.hasEndMark)
        return true
    }
}

extension ExternalSorter.Cursor {
    /// Pairs a pack's entries with this cursor's rows up to the last of them. The keys are `VersionPosition.sortKey`.
    ///
    /// - Parameter pack: has entries; nil for all remaining rows.
    func forEachSlice(
        with pack: IndexPack?, bytesTarget: Int, _ body: (IndexSlice) async throws -> Void
    ) async throws {
        let last: Bytes? = pack?.positions?.upperBound.sortKey
        var after: VersionPosition?
        repeat {
            let piece = try await offload {
                try self.nextPiece(bytesTarget: bytesTarget, through: last)
            }
            if piece == nil, pack == nil { return }
            var through: VersionPosition?
            if let piece, let next = piece.nextKey, last?.lexicographicallyPrecedes(next) != true {
                through = piece.lastKey.withUnsafeBytes { VersionPosition(sortKey: $0) }
            }
            try await body(
                IndexSlice(pack, after: after, through: through, rows: piece?.rows ?? PackedRows()))
            after = through
        } while after != nil
    }
}
