import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel

/// A repository's trusted manifests, with their links checked. Only a summary of each is kept in memory.
package struct Chain: Sendable {
    /// What a manifest holds of one keyspace.
    package struct Part: Sendable {
        package var name: String
        /// The same in every manifest, unless the keyspace was deleted and created again.
        package var identity: String
        package var replicas: Int?
        package var revisions: ClosedRange<Int64>
        package var firstWrite: UTCTime?
        /// The identity of the whole keyspace, which its shards share through splits and merges.
        package var family: String
        /// Every write to the group that was acknowledged before this time is here, or in an earlier manifest.
        package var covered: UTCTime
        package var ancestors: [ChainManifest.Ancestor]?
        package var isStalled: Bool
        /// No row is later; nil for a segment's part without rows.
        package var lastWrite: UTCTime?
    }

    package struct Entry: Sendable {
        package var listed: ListedManifest
        package var sha256: String
        package var kind: ChainManifest.Kind
        package var origin: ChainManifest.Origin
        package var archiveFrom: UInt64?
        /// Of a differential point.
        package var base: ChainManifest.Link?
        package var cluster: UInt64
        package var signer: Signer
        package var created: UTCTime
        /// When it was cut.
        package var covered: UTCTime
        /// `covered`, or earlier if the archive of a group was behind.
        package var complete: UTCTime
        package var keepUntil: UTCTime
        package var firstWrite: UTCTime?
        package var lastWrite: UTCTime
        package var parts: [Part]
        package var rowCount: UInt64
        /// As `MissingPacks.fingerprint` gives them.
        var packs: [Int]
        package var bytes: Int
        package var uncompressedBytes: Int
        package var isAgreed: Bool
        package var policy: ArchivedPolicy.Summary?
        /// As in `ChainManifest`.
        package var moments: [String: UTCTime]?
        package var settled: UTCTime?
        /// The manifest before it is missing or invalid.
        package var followsBreak = false
        /// The manifests before it were pruned, and older ones were kept.
        package var followsPruning = false
        /// A segment after a break of one manifest, which held no change that the segments lack: a point, or an idle segment.
        var bridgesBreak = false
        /// The documents that its rows need, and those of them that it lacks.
        package var documents = 0, lostDocuments = 0

        package var sequence: UInt64 { listed.sequence }
        package var key: String { ChainManifest.key(sequence) }

        package func part(_ identity: String) -> Part? { parts.first { $0.identity == identity } }
    }

    package let store: any ObjectStore
    package let trust: Trust
    package private(set) var entries: [Entry] = []
    private var builtInKeyspaces: [String] = []
    package private(set) var signers: [Signer] = []
    private var rejectedSigners: Set<Signer> = []
    /// Each with the sequence number that it concerns.
    package private(set) var problems: [(sequence: UInt64, problem: BackupProblem)] = []
    package private(set) var warnings: [String] = []
    /// The newest manifests are gone. It is among the `warnings` too.
    package private(set) var lostTail: BackupProblem?
    /// The newest packs have no manifest, so the newest manifests may be gone. It is among the `warnings` too.
    package private(set) var doubtfulTail: String?
    /// Manifests with a delete marker or a newer version laid over them.
    package private(set) var overlaid = 0
    /// Manifests that `trustedBefore` excludes.
    package private(set) var untrusted = 0
    /// The last of the rejected points that continue the last entry, one after the other.
    private var bypassed: ChainManifest.Link?
    /// Gaps of manifests that have all expired: the last absent one, by the index of the entry after it.
    private var expiredGaps: [Int: UInt64] = [:]

    /// The manifests that were read; nil for all.
    package let ranges: [ClosedRange<UInt64>]?
    /// An earlier point was read only because a differential point builds on it.
    var firstRestorable: UInt64 = 0
    private var focus: [KeyspaceID]?

    /// - Parameters:
    ///   - ranges: in order. The link of each one's first manifest is not checked.
    ///   - listsPacks: false leaves `doubtfulTail` unknown, for a reader that polls.
    package init(
        reading store: any ObjectStore, trust: Trust, workspace: Workspace,
        ranges: [ClosedRange<UInt64>]? = nil, listsPacks: Bool = true
    ) async throws {
        self.ranges = ranges
        self.store = store
        let trust = try await trust.followingSuccessions(in: store)
        self.trust = trust
        var strays: [String] = []
        var overlaid = 0
        var all: [ListedManifest] = []
        for range in ranges ?? [1...UInt64.max] {
            all += try await StoredManifest.list(
                from: range.lowerBound, through: range.upperBound, in: store
            ) { versions, isManifest in
                if !isManifest, strays.count < 10 { strays.append(versions[0].key) }
                if isManifest, versions.count > 1 || versions[0].isDeleteMarker { overlaid += 1 }
            }
        }
        let listed =
            trust.trustedBefore.map { time in all.compactMap { $0.stored(before: time) } } ?? all
        guard !listed.isEmpty else {
            throw BackupProblem(
                .missing,
                all.map(\.stored).min().map {
                    "\(store) has no manifest from before --trusted-before; its first was stored at \($0)"
                }
                    ?? "\(store) is not a complete recovery point or repository: it has no manifest"
            )
        }
        (self.overlaid, untrusted) = (overlaid, all.count - listed.count)

        var objects = Prefetcher(listed, countMax: 32, bytes: \.bytes) {
            try await ManifestVersions(reading: $0, from: store, trust: trust)
        }
        var named: Set<Int> = []
        var successor = try await objects.next()
        for (index, entry) in listed.enumerated() {
            workspace.progress("reading manifests", index, of: listed.count)
            guard let versions = successor else { break }
            successor = try await objects.next()
            var chosen: StoredManifest?
            do {
                let (version, stored) = try await versions.choose(before: successor, in: store)
                chosen = stored
                named.formUnion(stored.manifest.packs.map(\.key.hashValue))
                try take(stored, version, all)
            } catch let problem as BackupProblem {
                problems.append((entry.sequence, problem))
                if let chosen { bypass(chosen) }
            }
        }
        acceptPrunedGaps()
        Self.nameFamilies(in: &entries)
        warnings =
            strays.map { "\(BackupProblem(.malformed, object: $0, "not a manifest; ignored"))" }
            + trustWarnings
        guard ranges?.last?.upperBound ?? .max == .max else { return }
        lostTail = try await trust.lostTail(after: all.last?.sequence ?? 0, in: store)
        if let lostTail { warnings.append("\(lostTail)") }
        // The packs of a last manifest that is untrusted or invalid are unknown.
        guard listsPacks, lostTail == nil, let last = all.last,
            last.sequence == entries.last?.sequence
        else { return }
        doubtfulTail = try await findDoubtfulTail(after: last, named: named)
        if let doubtfulTail { warnings.append(doubtfulTail) }
    }

    /// With the manifests that the catalogue let the reader skip.
    package func widened() async throws -> Chain {
        guard ranges != nil else { return self }
        return try await Chain(reading: store, trust: trust, workspace: Workspace { _ in }).focused(
            on: focus)
    }

    private var trustWarnings: [String] {
        var warnings: [String] =
            trust.warnings + trust.keys.unknownDistrusted(besides: signers + rejectedSigners)
        if trust.signers.isEmpty {
            warnings.append(
                "the origin is unproved: without --signer, anybody who can write to the repository could have made it"
                    + (signers.isEmpty
                        ? ""
                        : " (signed by \(signers.prefix(3).map(\.description).joined(separator: ", ")))")
            )
        }
        if let late = entries.first(where: {
            $0.listed.stored > trust.retirements?[$0.signer]?.stored ?? $0.listed.stored
        }) {
            warnings.append(
                "\(late.key) was stored after its key had been replaced; unless the repository was copied, use --distrust \(late.signer)@TIME"
            )
        }
        if overlaid > 0 {
            warnings.append(
                "\(overlaid) manifests have a delete marker or a newer version laid over them, which suggests an "
                    + "attack; the versions that fit the chain were used")
        }
        if untrusted > 0 {
            warnings.append("\(untrusted) manifests stored after --trusted-before were ignored")
        }
        if trust.trustedBefore != nil || !trust.keys.distrusted.isEmpty, !store.hasVersions {
            warnings.append(
                "a directory's timestamps are modification times, which a writer can forge")
        }
        return warnings
    }

    private mutating func take(
        _ stored: StoredManifest, _ listed: ListedManifest, _ all: [ListedManifest]
    ) throws(BackupProblem) {
        let manifest = stored.manifest
        let key = ChainManifest.key(listed.sequence)
        if let objection = trust.objection(to: stored.signer, of: listed) {
            rejectedSigners.insert(stored.signer)
            throw BackupProblem(
                .unknownSigner, object: key, "signed by \(stored.signer), \(objection)")
        }
        // Pruning frees old numbers, under which a stolen key could pose as the latest state.
        if let end = trust.retirements?[stored.signer]?.time,
            listed.isMultipart || listed.stored > end.adding(seconds: 60),
            manifest.keyspaces.map(\.lastWrite).reduce(manifest.covered, max)
                > end.adding(seconds: 60)
        {
            throw BackupProblem(
                .unknownSigner, object: key,
                "signed by \(stored.signer), which had been replaced at \(end)")
        }
        // A stopped storage member has none of the built-in keyspaces.
        let builtIn = manifest.keyspaces.filter { $0.created == nil }.map(\.name)
        if builtInKeyspaces.isEmpty { builtInKeyspaces = builtIn }
        guard builtIn == builtInKeyspaces || builtIn.isEmpty && manifest.origin == .dataDirectory
        else {
            throw BackupProblem(
                .malformed, object: key, "has other keyspaces than the manifests before it")
        }
        if signers.count < 100, !signers.contains(stored.signer) { signers.append(stored.signer) }
        let packs = manifest.packs
        var entry = Entry(
            listed: listed, sha256: stored.sha256, kind: manifest.kind, origin: manifest.origin,
            archiveFrom: manifest.archiveFrom, base: manifest.base,
            cluster: UInt64(manifest.clusterId, radix: 16) ?? 0,
            signer: signers.first { $0 == stored.signer } ?? stored.signer,
            created: manifest.created, covered: manifest.covered,
            complete: manifest.complete,
            keepUntil: manifest.keepUntil,
            firstWrite: manifest.keyspaces.compactMap(\.firstWrite).min(),
            lastWrite: manifest.keyspaces.map(\.lastWrite).max() ?? manifest.covered,
            parts: manifest.keyspaces.map {
                Part(
                    name: $0.name, identity: $0.identity, replicas: $0.created?.replicas,
                    revisions: $0.afterRevision...$0.revision, firstWrite: $0.firstWrite,
                    family: $0.shardOf ?? $0.identity, covered: $0.covered ?? manifest.covered,
                    ancestors: $0.ancestors, isStalled: $0.isStalled == true,
                    lastWrite: manifest.kind == .point || $0.rowCount > 0 ? $0.lastWrite : nil)
            },
            rowCount: manifest.keyspaces.reduce(0) { $0 + $1.rowCount },
            packs: packs.map { MissingPacks.fingerprint(key: $0.key, bytes: $0.bytes) },
            bytes: packs.reduce(0) { $0 + $1.bytes },
            uncompressedBytes: packs.reduce(0) { $0 + $1.uncompressedBytes },
            isAgreed: manifest.keyspaces.allSatisfy {
                $0.isAgreed || $0.afterRevision > 0 && $0.rowCount == 0
            }, policy: manifest.policy, moments: manifest.moments, settled: manifest.settled)
        for archived in manifest.keyspaces.compactMap(\.documents) {
            entry.documents += archived.count
            entry.lostDocuments += archived.lost
        }
        entry.followsBreak = !checkLink(manifest, key: key, all)
        if entry.followsBreak, entry.kind == .segment,
            entries.last?.sequence == entry.sequence &- 2,
            let earlier = entries.last(where: { $0.kind == .segment }) ?? entries.last
        {
            entry.bridgesBreak =
                entry.policy?.revision == earlier.policy?.revision
                && entry.parts.count == earlier.parts.count
                && entry.parts.allSatisfy {
                    earlier.part($0.identity)?.revisions.upperBound == $0.revisions.lowerBound
                }
        }
        entries.append(entry)
        bypassed = nil
    }

    /// The chain for a command that reads some keyspaces, which the lag of the others does not limit.
    package func focused(on keyspaces: [KeyspaceID]?) -> Chain {
        guard let names = keyspaces?.map(\.name) else { return self }
        var chain = self
        chain.focus = keyspaces
        for (index, entry) in entries.enumerated() where entry.complete < entry.covered {
            chain.entries[index].complete =
                entry.parts.filter { names.contains($0.keyspaceName) }.map(\.covered).min()
                ?? entry.covered
        }
        return chain
    }

    /// The chain as if the manifests that name a pack were missing; nil if none names it.
    package func omitting(pack key: String) async throws -> Chain? {
        var naming: Set<UInt64> = []
        for entry in entries where entry.rowCount > 0 {
            if try await manifest(of: entry).packs.contains(where: { $0.key == key }) {
                naming.insert(entry.sequence)
            }
        }
        return naming.isEmpty ? nil : omitting(manifests: naming)
    }

    /// The chain without manifests whose packs cannot be read. The archive continues past such a point, but not past
    /// such a segment.
    package func omitting(manifests damaged: Set<UInt64>) -> Chain {
        var (rest, isBroken) = (self, false)
        rest.entries = entries.compactMap { entry in
            var entry = entry
            entry.followsBreak = entry.followsBreak || isBroken
            entry.bridgesBreak = entry.bridgesBreak && !isBroken
            let isOmitted = damaged.contains(entry.sequence)
            isBroken = isOmitted && (entry.kind == .segment || entry.followsBreak)
            return isOmitted ? nil : entry
        }
        return rest
    }

    /// A point that is not trusted, such as one with a one-time key, is never used. But a trusted successor that names
    /// its hash vouches for its link too, so it does not break the chain.
    private mutating func bypass(_ stored: StoredManifest) {
        if stored.manifest.kind == .point, continuesChain(stored.manifest) {
            bypassed = stored.link
        }
    }

    private func continuesChain(_ manifest: ChainManifest) -> Bool {
        let (link, last) = (manifest.previous, entries.last)
        return link?.sequence == last?.sequence && link?.sha256 == last?.sha256
            || link != nil && link == bypassed
    }

    /// Between kept manifests, pruning leaves a gap only before a point, or before the first segment that one needs.
    private mutating func acceptPrunedGaps() {
        let starts = Set(
            entries.filter { $0.kind == .point }.flatMap { [$0.sequence, $0.archiveFrom ?? 0] })
        for (index, absent) in expiredGaps where starts.contains(entries[index].sequence) {
            entries[index].followsPruning = true
            problems.removeAll { $0.sequence == absent && $0.problem.kind == .gap }
        }
    }

    /// - Returns: whether the manifest continues the last one that was taken.
    private mutating func checkLink(_ manifest: ChainManifest, key: String, _ all: [ListedManifest])
        -> Bool
    {
        let (link, last) = (manifest.previous, entries.last)
        if continuesChain(manifest) { return true }
        if ranges?.contains(where: { $0.lowerBound == manifest.sequence }) == true,
            link?.sequence ?? 0 > last?.sequence ?? 0
        {
            return false
        }
        guard let link, link.sequence > last?.sequence ?? 0 else {
            let reason =
                if let link, link.sequence == last?.sequence {
                    "it names a different manifest \(link.sequence) than the one stored, so one of the two was swapped in"
                } else {
                    "it and an earlier manifest both continue from "
                        + (link.map { "manifest \($0.sequence)" } ?? "the start")
                }
            problems.append(
                (
                    manifest.sequence,
                    BackupProblem(.fork, object: key, "fork in the chain: \(reason)")
                ))
            return false
        }
        let isReported = problems.contains { $0.sequence == link.sequence }
        let unexpired = manifest.unexpiredLink(above: last?.sequence ?? 0, at: .now)
        let isPruned = last == nil && unexpired == nil
        guard !isReported, !isPruned else { return false }
        let absent = (unexpired ?? link).sequence
        // A point that another key has signed is listed, and has been reported.
        guard !problems.contains(where: { $0.sequence == absent }) else { return false }
        let first = last.map { $0.sequence + 1 } ?? absent
        let isListed = all.contains { $0.sequence == absent }
        if unexpired == nil, !isListed { expiredGaps[entries.count] = absent }
        let reason =
            isListed
            ? "was stored after --trusted-before, and so after its successor"
            : "is missing" + (first < absent ? ", as are all from \(first) on" : "")
        problems.append(
            (
                absent,
                BackupProblem(
                    .gap, object: ChainManifest.key(absent),
                    "gap in the archive: this manifest \(reason)")
            ))
        return false
    }

    /// A fork means that the repository tells two stories, so nothing in it may be used.
    package func requireNoFork() throws(BackupProblem) {
        guard var fork = problems.first(where: { $0.problem.kind == .fork })?.problem else {
            return
        }
        fork.reason +=
            "; use --trusted-before with a time before the fork (see `spinectl backup list --all`)"
        throw fork
    }

    /// The manifests before the first fork, for a reader that reports the rest as missing.
    package func beforeFork() -> Chain {
        guard let fork = problems.first(where: { $0.problem.kind == .fork }) else { return self }
        var chain = self
        chain.entries.removeAll { $0.sequence >= fork.sequence }
        chain.problems.removeAll { $0.sequence >= fork.sequence }
        return chain
    }

    /// The full point that a differential point builds on; nil if it is not here.
    package func base(of point: Entry) -> Entry? {
        guard let link = point.base else { return nil }
        return entries.first {
            $0.sequence == link.sequence && $0.sha256 == link.sha256 && $0.base == nil
                && $0.kind == .point
        }
    }

    /// Reads an entry's manifest again.
    package func manifest(of entry: Entry) async throws -> ChainManifest {
        let stored = try await entry.listed.read(from: store)
        guard stored.sha256 == entry.sha256 else {
            throw BackupProblem(.swapped, object: entry.key, "was swapped while it was being read")
        }
        return stored.manifest
    }

    package func entry(withSHA256 digest: String) throws(BackupProblem) -> Entry {
        guard let found = entries.last(where: { $0.sha256 == digest }) else {
            throw BackupProblem(
                .swapped,
                "no trusted manifest has SHA-256 \(digest): it was swapped, or the repository was rolled back"
            )
        }
        return found
    }
}
