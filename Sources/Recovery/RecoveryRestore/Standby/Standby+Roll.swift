import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import WireProtocol

/// Applies the segments of the archive to the groups that are loaded.
extension Standby {
    struct Roll {
        /// The groups whose next changes the segments lack.
        var broken: Set<String> = []
        /// The first segment with changes that have to wait.
        var waiting: UInt64?
    }

    /// Each group takes its revisions in order, up to the first that was applied after its limit.
    ///
    /// - Parameter limit: by `Chain.Part.family`, a time through which no transaction is archived only in part.
    func roll(
        _ segments: [Chain.Entry], in chain: Chain, identities: [AgeIdentity],
        limit: (String) -> UInt64
    ) async throws -> Roll {
        var (roll, stopped) = (Roll(), Set<String>())
        for (index, entry) in segments.enumerated() {
            workspace.progress("applying the archive's segments", index, of: segments.count)
            var opened: (manifest: ChainManifest, details: SealedDetails)?
            for (number, part) in entry.parts.enumerated() {
                guard let group = groups[part.name], group.has(part), group.cursor.finished.isEmpty,
                    !part.isStalled,
                    part.revisions.upperBound > group.revision.rawValue,
                    !stopped.contains(part.name)
                else { continue }
                // A part with all rows of a group has them in key order, and with their index.
                guard (1...group.revision.rawValue).contains(part.revisions.lowerBound) else {
                    roll.broken.insert(part.name)
                    stopped.insert(part.name)
                    continue
                }
                let time: UInt64 = limit(part.family)
                if part.firstWrite?.microseconds ?? 0 <= time {
                    if opened == nil {
                        let manifest: ChainManifest = try await chain.manifest(of: entry)
                        opened = (manifest, try SealedDetails(opening: manifest, with: identities))
                    }
                    if let (manifest, details) = opened {
                        try await apply(
                            (manifest.keyspaces[number], details.keyspaces[number]), of: entry,
                            through: time, chain, identities)
                    }
                }
                guard groups[part.name]?.revision.rawValue != part.revisions.upperBound else {
                    continue
                }
                stopped.insert(part.name)
                roll.waiting = roll.waiting ?? entry.sequence
            }
        }
        return roll
    }

    private func apply(
        _ stated: GroupHistory.Stated, of entry: Chain.Entry, through time: UInt64, _ chain: Chain,
        _ identities: [AgeIdentity]
    ) async throws {
        let part: ChainManifest.Keyspace = stated.keyspace
        guard let after = groups[part.name]?.revision, var point = part.point else {
            throw BackupProblem(
                .malformed, object: entry.key, "keyspace \(part.name) has invalid revisions")
        }
        point.historyFloor = part.floor(
            in: try RestoredKeyspace.id(named: part.name, replicas: part.created?.replicas))
        // No row is applied before all of them have matched the signed digest.
        var (rows, digest, reached, isCut) = ([RowView](), LogicalDigest(), after, false)
        for pack in part.packs {
            var rest: ArraySlice<UInt8> = try await pack.rows(from: chain, with: identities)[...]
            digest.add(rows: rest)
            while !rest.isEmpty, !isCut {
                let row = try RowView(taking: &rest)
                guard row.modRevision > after else { continue }
                isCut = row.modRevision > reached && row.appliedMicroseconds > time
                guard !isCut else { break }
                rows.append(row)
                reached = row.modRevision
            }
        }
        guard digest == stated.sealed.digest else {
            throw BackupProblem(
                .digestMismatch, object: entry.key,
                "the rows of keyspace \(part.name) do not have its state digest")
        }
        if !isCut { reached = point.revision }
        guard reached > after else { return }
        var remaining: IndexingIterator<[RowView]> = rows.makeIterator()
        try await send(to: part.name, reaching: point.following(through: reached)) {
            remaining.next()
        }
    }
}
