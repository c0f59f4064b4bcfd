import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import Threading

/// Reads every pack of some manifests. Without identities it checks presence and hashes; with them also every row and
/// the state digests.
package struct ChainVerifier {
    /// Problems that are listed; further ones are counted.
    private static let problemsMax = 1_000

    /// What the rows of a point's keyspace hold. Only known with an identity.
    package struct Contents: Sendable {
        package var records: UInt64
        package var digest: LogicalDigest
    }

    private struct Rows: Sendable {
        var count = 0
        var digest = LogicalDigest()
        var first: Position?
        var last: Position?
        /// Keys before the last one whose newest version is a put.
        var records: UInt64 = 0
    }

    private struct Position: Sendable {
        var key: Bytes
        var revision: Revision
        var subRevision: UInt32
        var isDeletion: Bool

        /// Points are in key order, and segments in revision order.
        func precedes(_ next: Position, in kind: ChainManifest.Kind) -> Bool {
            if kind == .point, key != next.key { return key.lexicographicallyPrecedes(next.key) }
            return (revision, subRevision) < (next.revision, next.subRevision)
        }
    }

    private struct Outcome: Sendable {
        var problems: [BackupProblem] = []
        /// They prevent no restore.
        var indexProblems: [BackupProblem] = []
        var contents: [String: Contents] = [:]
        var packs: [String] = []
    }

    private let chain: Chain
    private let identities: [AgeIdentity]
    private let workspace: Workspace
    package private(set) var problems: [BackupProblem] = []
    package private(set) var problemsOmitted = 0
    /// Of the last full point that was checked, by keyspace.
    package private(set) var contents: [String: Contents] = [:]
    /// The manifests with a pack that is missing or wrong.
    private var damaged: Set<UInt64> = []
    /// Hashes of the keys of the packs that manifests name; exact enough for a count.
    private var packs: Set<Int> = []

    package init(_ chain: Chain, identities: [AgeIdentity], workspace: Workspace) {
        self.chain = chain
        self.identities = identities
        self.workspace = workspace
    }

    /// The periods that need none of the damaged packs that have been found.
    package var restorable: [ClosedRange<UTCTime>] { chain.omitting(manifests: damaged).restorable }

    /// The chain, and everything that it names.
    ///
    /// - Returns: warnings.
    package mutating func verifyAll() async throws -> [String] {
        add(chain.problems.map(\.problem))
        if let lost = chain.lostTail { add([lost]) }
        try await verify(chain.entries)
        let periods = restorable
        add(
            chain.entries.filter {
                $0.base != nil && $0.keepUntil >= .now && chain.ranges == nil
                    && chain.base(of: $0) == nil
            }.map {
                BackupProblem(
                    .missing, object: $0.key,
                    "its full point, manifest \($0.base?.sequence ?? 0), is missing")
            })
        if periods.isEmpty, problems.isEmpty {
            add([BackupProblem(.missing, "the repository has no complete recovery point")])
        }
        var warnings = chain.entries.filter { !$0.isAgreed }.prefix(10).map {
            "\($0.key): no majority of replicas confirmed its state digest"
        }
        for point in chain.entries where point.kind == .point && point.moments != nil {
            let families = Dictionary(grouping: point.parts, by: \.family).filter {
                $1.count > 1 && point.moments?[$0] == nil
            }
            warnings += families.values.map {
                "\(point.key): without the archive, keyspace \($0[0].keyspaceName) does not show one moment"
            }.sorted()
        }
        if let covered = chain.entries.map(\.complete).max(), let end = periods.last?.upperBound,
            end < covered
        {
            warnings.append("nothing after \(end) can be restored until the next recovery point")
        }
        if let last = chain.entries.last(where: { $0.kind == .segment }) {
            if let lag = last.lag, periods.last?.upperBound ?? last.complete <= last.complete {
                warnings.append(lag)
            }
            let pruned = zip(chain.entries, chain.entries.dropFirst()).filter(\.1.followsPruning)
            warnings += zip(periods, periods.dropFirst()).filter { earlier, later in
                !pruned.contains {
                    $0.covered <= later.lowerBound && earlier.upperBound <= $1.covered
                }
            }.map {
                "gap in the archive: no time between \($0.upperBound) and \($1.lowerBound) can be restored"
            }
        }
        guard chain.untrusted == 0, chain.problems.isEmpty, chain.ranges == nil,
            chain.doubtfulTail == nil
        else {
            return warnings
        }
        var unnamed = 0
        try await chain.store.list(prefix: Pack.prefix, after: nil) { [packs] in
            if !packs.contains($0[0].key.hashValue) { unnamed += 1 }
        }
        if unnamed > 0 {
            warnings.append(
                "\(unnamed) objects under packs/ belong to no manifest: a backup is running or was interrupted, or the "
                    + "newest manifests were removed (a rollback)")
        }
        return warnings
    }

    /// - Parameter readsDocuments: false checks only that their shared copies are there.
    package mutating func verify(_ entries: [Chain.Entry], readsDocuments: Bool = true) async throws
    {
        var outcomes = Prefetcher(
            entries, bytes: { $0.kind == .point ? 1 << 40 : $0.uncompressedBytes }
        ) {
            [chain, identities, workspace] entry in
            try await Self.verify(entry, chain, identities, workspace)
        }
        for (index, entry) in entries.enumerated() {
            workspace.progress("verifying manifests", index, of: entries.count)
            guard let outcome = try await outcomes.next() else { break }
            add(outcome.problems + outcome.indexProblems)
            if outcome.problems.contains(where: { $0.kind != .wrongKey }) {
                damaged.insert(entry.sequence)
            }
            packs.formUnion(outcome.packs.map(\.hashValue))
            if entry.kind == .point, entry.base == nil { contents = outcome.contents }
        }
        var census = try await DocumentCensus(of: entries, in: chain, workspace)
        let found = try await census.verify(readsContent: readsDocuments)
        add(found.problems)
        problemsOmitted += found.omitted
        damaged.formUnion(found.manifests)
    }

    private mutating func add(_ found: [BackupProblem]) {
        for problem in found {
            // The same wrong key would be reported for every manifest.
            let isRepeated =
                problem.kind == .wrongKey && problems.contains { $0.reason == problem.reason }
            if problems.count < Self.problemsMax, !isRepeated {
                problems.append(problem)
            } else {
                problemsOmitted += 1
            }
        }
    }

    private static func verify(
        _ entry: Chain.Entry, _ chain: Chain, _ identities: [AgeIdentity], _ workspace: Workspace
    ) async throws -> Outcome {
        var outcome = Outcome()
        guard entry.rowCount > 0 || !identities.isEmpty else { return outcome }
        let manifest = try await chain.manifest(of: entry)
        outcome.packs = manifest.packs.map(\.key)
        var details: SealedDetails?
        do throws(BackupProblem) {
            if !identities.isEmpty {
                details = try SealedDetails(opening: manifest, with: identities)
            }
        } catch {
            outcome.problems.append(error)
        }
        for (index, keyspace) in manifest.keyspaces.enumerated() {
            let keys = details == nil ? [] : identities
            if let packs = keyspace.indexPacks {
                outcome.indexProblems += try await problems(
                    inIndex: packs, of: entry, chain.store, keys, workspace)
            }
            if let archived = keyspace.documents {
                var packed = PackedDocuments(archived, in: chain.store, identities: keys)
                outcome.problems += try await packed.problems(of: entry)
            }
            // A differential point has changes, in the order of a segment.
            let kind: ChainManifest.Kind =
                keyspace.afterRevision > 0
                ? .segment : keyspace.isRestored == true ? .point : manifest.kind
            var packs = Prefetcher(keyspace.packs, bytes: \.uncompressedBytes) { pack in
                do {
                    let file = try await pack.fetch(from: chain.store)
                    if keys.isEmpty { return Result<Rows, BackupProblem>.success(Rows()) }
                    return .success(
                        try await offload {
                            try rows(try pack.open(file, with: keys), pack, keyspace, kind)
                        })
                } catch var problem as BackupProblem {
                    problem.reason += entry.attribution
                    return .failure(problem)
                }
            }
            var (total, isWhole) = (Rows(), true)
            for (number, pack) in keyspace.packs.enumerated() {
                workspace.progress(
                    "verifying packs of \(keyspace.name)", number, of: keyspace.packs.count)
                do {
                    guard let rows = try await packs.next()?.get() else { break }
                    try follow(&total, with: rows.first, pack, kind)
                    total.digest.add(rows.digest)
                    total.records += rows.records
                    total.last = rows.last
                } catch let problem as BackupProblem {
                    outcome.problems.append(problem)
                    isWhole = false
                }
            }
            guard isWhole, let expected = details?.keyspaces[index].digest else { continue }
            if total.digest != expected {
                outcome.problems.append(
                    BackupProblem(
                        .digestMismatch, object: entry.key,
                        "the rows of keyspace \(keyspace.name) do not have its state digest"))
            }
            outcome.contents[keyspace.name] = Contents(
                records: total.records + (total.last?.isDeletion == false ? 1 : 0),
                digest: total.digest)
        }
        return outcome
    }

    private static func problems(
        inIndex packs: [Pack], of entry: Chain.Entry, _ store: any ObjectStore,
        _ identities: [AgeIdentity], _ workspace: Workspace
    ) async throws -> [BackupProblem] {
        let index = ArchivedIndex(packs, at: .none, in: store, identities: identities)
        let hash = try KeyedHash.random()
        var checks = index.prefetching(Array(packs.indices)) { number -> [BackupProblem] in
            do {
                if identities.isEmpty {
                    _ = try await packs[number].fetch(from: store)
                } else {
                    _ = try await index.read(number) { try $0.audit(hash) }
                }
                return []
            } catch var problem as BackupProblem {
                problem.reason += entry.indexAttribution
                return [problem]
            }
        }
        var found: [BackupProblem] = []
        for number in packs.indices {
            workspace.progress("verifying index packs", number, of: packs.count)
            found += try await checks.next() ?? []
        }
        return found
    }

    private static func follow(
        _ rows: inout Rows, with next: Position?, _ pack: Pack, _ kind: ChainManifest.Kind
    ) throws(BackupProblem) {
        guard let last = rows.last, let next else { return }
        guard last.precedes(next, in: kind) else {
            throw BackupProblem(.malformed, object: pack.key, "its rows are out of order")
        }
        if !last.isDeletion, last.key != next.key { rows.records += 1 }
    }

    private static func rows(
        _ bytes: Bytes, _ pack: Pack, _ keyspace: ChainManifest.Keyspace, _ kind: ChainManifest.Kind
    ) throws(BackupProblem) -> Rows {
        var (rows, reader) = (Rows(), ByteReader(bytes))
        while reader.remaining > 0 {
            guard let row = try? VersionRow.decode(from: &reader), !row.key.isEmpty,
                row.modRevision.rawValue > keyspace.afterRevision,
                row.modRevision.rawValue <= keyspace.revision
            else {
                throw BackupProblem(.malformed, object: pack.key, "row \(rows.count) is invalid")
            }
            let position = Position(
                key: row.key, revision: row.modRevision, subRevision: row.subRevision,
                isDeletion: row.kind == .deletion)
            try follow(&rows, with: position, pack, kind)
            (rows.first, rows.last) = (rows.first ?? position, position)
            rows.count += 1
        }
        guard rows.count == pack.rowCount else {
            throw BackupProblem(
                .malformed, object: pack.key, "has \(rows.count) rows, not \(pack.rowCount)")
        }
        rows.digest.add(rows: bytes[...])
        return rows
    }
}
