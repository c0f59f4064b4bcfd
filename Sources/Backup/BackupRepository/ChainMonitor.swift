import Cryptography
import ObjectStorage
import Primitives
import RecordModel

/// Checks that a repository still holds what a restore of the latest state reads: the schedule's last point, every
/// manifest after it, and their packs. Each check does a bounded part of the reading, and the next one continues.
package struct ChainMonitor: Sendable {
    /// Per check of the manifests. Each is read once, and again if its size or timestamp changes.
    private static let manifestsMax = 200
    /// Per check of the packs, for points and for segments each: how many are looked up, and how much is hashed.
    private static let lookupsMax = 128
    private static let hashedPacksMax = 16
    private static let hashedBytesTarget = 4 << 20
    private static let requestsInFlightMax = 16
    /// Of each list of documents that is hashed: how many copies are looked up.
    private static let documentsMax = 8

    /// The point that the schedule believes to be its last.
    package struct Point: Sendable {
        var sequence: UInt64
        var archiveFrom: UInt64
        var covered: UTCTime
        /// The key that signed it, and the successors of that.
        var signers: [Signer]

        package init(sequence: UInt64, archiveFrom: UInt64, covered: UTCTime, signers: [Signer]) {
            self.sequence = sequence
            self.archiveFrom = archiveFrom
            self.covered = covered
            self.signers = signers
        }
    }

    /// Two manifests, of which the later does not continue the earlier. Restores refuse the whole repository then.
    package struct Fork: Codable, Hashable, Sendable {
        package var earlier: UInt64
        package var later: UInt64

        package func exists(in store: any ObjectStore) async throws -> Bool {
            guard let manifest = try await StoredManifest.find(later, in: store)?.manifest,
                try await StoredManifest.find(earlier, in: store) != nil
            else { return false }
            guard let link = manifest.previous, link.sequence >= earlier else { return true }
            guard link.sequence == earlier else { return false }
            return try await StoredManifest.find(earlier, sha256: link.sha256, in: store) == nil
        }
    }

    private struct Summary: Sendable {
        var link: ChainManifest.Link
        var previous: ChainManifest.Link?
        var kind: ChainManifest.Kind
        var covered: UTCTime
        var signer: Signer
        var packs: [Pack]
    }

    /// The manifests that have been read and found valid.
    private var summaries: [ListedManifest: Summary] = [:]
    /// Where the next check of the packs continues.
    private var cursors: [ChainManifest.Kind: (lookup: Int, hash: Int)] = [:]
    /// A document whose copy is there but cannot be read. A new point need not replace it, since it reads only a share.
    package private(set) var denied: (object: DocumentObject, problem: BackupProblem)?

    package init() {}

    /// - Parameter chain: synchronized from the point's `archiveFrom` on.
    /// - Returns: damage that a new point repairs, in words; and a fork, which it does not repair.
    package mutating func checkManifests(of chain: ChainWriter, from point: Point) async throws -> (
        damage: String?, fork: Fork?
    ) {
        let last = max(chain.head?.manifest.sequence ?? 0, point.sequence)
        let needed = chain.listed.filter { point.archiveFrom <= $0.sequence && $0.sequence <= last }
        let present = Set(needed)
        summaries = summaries.filter { present.contains($0.key) }
        let unread = needed.filter { summaries[$0] == nil }
        var invalid: UInt64?
        for entry in unread.filter({ $0.sequence == point.sequence })
            + unread.filter({ $0.sequence != point.sequence }).suffix(Self.manifestsMax)
        {
            guard let stored = try await entry.first(in: chain.store)?.stored else {
                invalid = invalid ?? entry.sequence
                continue
            }
            let manifest = stored.manifest
            summaries[entry] = Summary(
                link: stored.link, previous: manifest.previous, kind: manifest.kind,
                covered: manifest.covered, signer: stored.signer, packs: manifest.packs)
        }
        let known = needed.compactMap { summaries[$0] }
        let missing = Self.firstMissing(in: point.archiveFrom...last, among: needed)
        let damage =
            missing.map { "\(ChainManifest.key($0)) has vanished from the repository" }
            ?? invalid.map { "\(ChainManifest.key($0)) is damaged" }
            ?? known.first { Self.isForeign($0, to: point) }.map {
                "\(ChainManifest.key($0.link.sequence)) is not the manifest that this cluster wrote"
            }
        let fork = try await Self.fork(among: known, in: chain.store)
        return (damage, fork)
    }

    private static func firstMissing(in range: ClosedRange<UInt64>, among listed: [ListedManifest])
        -> UInt64?
    {
        var expected = range.lowerBound
        for entry in listed where entry.sequence == expected { expected += 1 }
        return range.contains(expected) ? expected : nil
    }

    /// Other writers may add points, but no segments.
    private static func isForeign(_ manifest: Summary, to point: Point) -> Bool {
        guard manifest.link.sequence == point.sequence else {
            return manifest.kind == .segment && !point.signers.contains(manifest.signer)
        }
        return manifest.kind != .point || manifest.covered != point.covered
            || !point.signers.contains(manifest.signer)
    }

    private static func fork(among known: [Summary], in store: any ObjectStore) async throws
        -> Fork?
    {
        for (earlier, later) in zip(known, known.dropFirst())
        where later.previous != earlier.link
            && later.previous?.sequence ?? 0 <= earlier.link.sequence
        {
            let fork = Fork(earlier: earlier.link.sequence, later: later.link.sequence)
            if try await fork.exists(in: store) { return fork }
        }
        return nil
    }

    /// Checks the next packs of the manifests that `checkManifests` has read.
    ///
    /// - Returns: damage that a new point repairs, in words.
    package mutating func checkPacks(in store: any ObjectStore) async throws -> String? {
        let manifests = summaries.values.sorted { $0.link.sequence < $1.link.sequence }
        var sampled: [DocumentObject] = []
        do {
            for kind in [ChainManifest.Kind.point, .segment] {
                let packs = manifests.filter { $0.kind == kind }.flatMap(\.packs)
                var cursor = cursors[kind] ?? (0, 0)
                let lookups = Self.next(Self.lookupsMax, of: packs, from: cursor.lookup)
                try await Self.checkPresence(of: lookups, in: store)
                cursor.lookup = (cursor.lookup + lookups.count) % max(packs.count, 1)
                var bytes = 0
                for pack in Self.next(Self.hashedPacksMax, of: packs, from: cursor.hash)
                where bytes < Self.hashedBytesTarget {
                    if pack.isClear == true {
                        let some = try await pack.documents(in: store).shuffled().prefix(
                            Self.documentsMax)
                        var copies = Prefetcher(Array(some)) {
                            try await DocumentCopies(in: store).available($0)
                        }
                        while try await copies.next() != nil {}
                        sampled += some
                    } else {
                        _ = try await pack.fetch(from: store)
                    }
                    bytes += pack.bytes
                    cursor.hash = (cursor.hash + 1) % packs.count
                }
                cursors[kind] = cursor
            }
            if let object = denied?.object ?? sampled.randomElement() {
                denied = try await DocumentCopies(in: store).refusal(of: object).map {
                    (object, $0)
                }
            }
            return nil
        } catch let problem as BackupProblem {
            return "\(problem)"
        }
    }

    /// Continues at the start after the last pack.
    private static func next(_ count: Int, of packs: [Pack], from index: Int) -> [Pack] {
        (0..<min(count, packs.count)).map { packs[(index + $0) % packs.count] }
    }

    /// - Throws: `BackupProblem` if one is missing or has another size.
    package static func checkPresence(of packs: [Pack], in store: any ObjectStore) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for (index, pack) in packs.enumerated() {
                if index >= requestsInFlightMax { try await group.next() }
                group.addTask { try await pack.checkPresence(in: store) }
            }
            while try await group.next() != nil {}
        }
    }
}
