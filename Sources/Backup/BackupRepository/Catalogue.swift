import Cryptography
import ObjectStorage
import Primitives
import RecordModel

/// A signed summary of the chain up to one manifest, which tells a reader which manifests it needs
/// (docs/formats/repository.md, "Catalogue"). It is derived from the manifests, and no restored row depends on it.
package struct Catalogue: Codable, Hashable, Sendable {
    package static let prefix = "catalogue/"
    /// Manifests between two catalogues.
    package static let interval: UInt64 = 256
    private static let formatName = "spine-catalogue"
    /// Invalid or untrusted catalogues that a reader passes over before it reads the whole chain instead.
    private static let attemptsMax = 10
    /// Manifests that one update reads.
    private static let batchMax = 20_000

    package struct Point: Codable, Hashable, Sendable {
        package var sequence: UInt64
        package var keepUntil: UTCTime
        /// The later of its cut and its last write.
        package var time: UTCTime
        package var archiveFrom: UInt64?
        package var base: UInt64?
        package var isScheduled: Bool
        /// The segments between it and the next point.
        package var segments = 0
    }

    /// Segments without a missing manifest or change between them.
    package struct Run: Codable, Hashable, Sendable {
        package var first: UInt64
        package var last: UInt64
        /// Every group is archived through this time.
        package var complete: UTCTime
    }

    private struct Anchor: Codable, Hashable, Sendable {
        var archiveFrom: UInt64
        var revisions: [String: Int64]
    }

    private var format = formatName
    private var formatVersion = 1
    package private(set) var head: ChainManifest.Link?
    /// Oldest first.
    package private(set) var points: [Point] = []
    package private(set) var runs: [Run] = []
    /// The segments before the first point.
    package private(set) var leadingSegments = 0
    /// By identity, the revisions of the last segment; nil after a missing manifest.
    private var archived: [String: Int64]?
    /// The last scheduled points that no segment follows yet.
    private var anchors: [Anchor] = []

    package init() {}

    /// Newer catalogues are listed first.
    package static func key(_ sequence: UInt64) -> String {
        prefix
            + ChainManifest.key(ChainManifest.sequenceMax - sequence)
            .dropFirst(ChainManifest.prefix.count)
    }

    package static func sequence(ofKey key: String) -> UInt64? {
        ChainManifest.sequence(ofKey: ChainManifest.prefix + key.dropFirst(prefix.count))
            .map { ChainManifest.sequenceMax - $0 }
    }

    /// - Returns: false if the manifest does not follow the last one.
    @discardableResult
    package mutating func add(_ stored: StoredManifest) -> Bool {
        let manifest = stored.manifest
        let follows = manifest.previous == head
        if !follows { (archived, anchors) = (nil, []) }
        head = stored.link
        let revisions = Dictionary(
            manifest.keyspaces.map { ($0.identity, $0.revision) }, uniquingKeysWith: max)
        guard manifest.kind == .segment else {
            points.append(
                Point(
                    sequence: manifest.sequence, keepUntil: manifest.keepUntil,
                    time: manifest.keyspaces.map(\.lastWrite).reduce(manifest.covered, max),
                    archiveFrom: manifest.archiveFrom, base: manifest.base?.sequence,
                    isScheduled: manifest.origin == .scheduled))
            if manifest.origin == .scheduled, let from = manifest.archiveFrom {
                anchors = anchors.suffix(7) + [Anchor(archiveFrom: from, revisions: revisions)]
            }
            return follows
        }
        if points.isEmpty { leadingSegments += 1 } else { points[points.count - 1].segments += 1 }
        if let archived, !runs.isEmpty, Self.continues(manifest, archived) {
            runs[runs.count - 1].last = manifest.sequence
            runs[runs.count - 1].complete = max(runs[runs.count - 1].complete, manifest.complete)
        } else {
            let anchor = anchors.first { Self.continues(manifest, $0.revisions) }?.archiveFrom
            runs.append(
                Run(
                    first: anchor ?? manifest.sequence, last: manifest.sequence,
                    complete: manifest.complete))
        }
        (archived, anchors) = (revisions, [])
        return follows
    }

    private static func continues(_ segment: ChainManifest, _ reached: [String: Int64]) -> Bool {
        segment.keyspaces.allSatisfy { group in
            if let revision = reached[group.identity] { return group.afterRevision <= revision }
            guard let ancestors = group.ancestors else {
                return group.afterRevision <= 1 && !group.name.utf8.contains(UInt8(ascii: "."))
            }
            return ancestors.allSatisfy { $0.revision <= reached[$0.identity] ?? 0 }
        }
    }

    /// The segments that continue a point.
    package func run(after point: Point) -> Run? {
        guard let from = point.archiveFrom else { return nil }
        return runs.last { $0.first <= from && point.sequence < $0.last }
    }
}

extension Catalogue {
    /// The newest catalogue with a trusted signature whose last manifest is in the repository.
    ///
    /// - Parameter before: pass over those that the repository stored at this time or later.
    package static func newest(
        in store: any ObjectStore, before: UTCTime? = nil,
        isTrusted: (Signer, _ head: UInt64) -> Bool
    ) async throws -> Catalogue? {
        var (found, attempts): (Catalogue?, Int) = (nil, 0)
        try await store.list(
            prefix: prefix, after: nil,
            while: { versions in
                guard let version = versions.originalFirst.first, !version.isMultipart,
                    before.map({ version.stored < $0 }) ?? true
                else { return true }
                attempts += 1
                if let catalogue = try await read(version, from: store, isTrusted),
                    let head = catalogue.head,
                    try await StoredManifest.find(head.sequence, sha256: head.sha256, in: store)
                        != nil
                {
                    found = catalogue
                }
                return found == nil && attempts < attemptsMax
            })
        return found
    }

    /// The newest trusted catalogue whose last manifest is above `last`, and is not in the repository.
    package static func orphaned(
        in store: any ObjectStore, above last: UInt64, before: UTCTime?,
        isTrusted: (Signer, _ head: UInt64) -> Bool
    ) async throws -> Catalogue? {
        var found: Catalogue?
        try await store.list(
            prefix: prefix, after: nil,
            while: { versions in
                guard let head = sequence(ofKey: versions[0].key) else { return true }
                guard head > last else { return false }
                // The archive may have grown since the caller listed it.
                guard let version = versions.originalFirst.first,
                    before.map({ version.stored < $0 && !version.isMultipart }) ?? true,
                    try await store.versions(of: ChainManifest.key(head)).originalFirst.isEmpty
                else { return true }
                found = try await read(version, from: store, isTrusted)
                return found == nil
            })
        return found
    }

    private static func read(
        _ version: ObjectVersion, from store: any ObjectStore,
        _ isTrusted: (Signer, _ head: UInt64) -> Bool
    ) async throws -> Catalogue? {
        // An invalid catalogue only costs time.
        guard
            case .bytes(let file) = try await store.read(
                version.key, version: version.id, limit: ChainManifest.fileBytesMax),
            let document = try? SignedDocument(verifying: file, named: version.key),
            isTrusted(document.signer, sequence(ofKey: version.key) ?? .max),
            let catalogue: Catalogue = try? SignedDocument.decode(
                document.content, format: formatName, versions: 1...1, named: version.key),
            let head = catalogue.head, head.sequence == sequence(ofKey: version.key),
            head.sequence > 0,
            catalogue.points.allSatisfy({
                1...head.sequence ~= $0.sequence && 0...Int(head.sequence) ~= $0.segments
            }),
            0...Int(head.sequence) ~= catalogue.leadingSegments
        else { return nil }
        return catalogue
    }

    /// Writes catalogues until the newest is less than `interval` manifests behind. It derives them from the repository
    /// alone, so any coordinator continues, and a chain that has none gets them.
    package static func update(
        in store: any ObjectStore, through last: UInt64, key: SigningKey, policy: SealingPolicy,
        now: UTCTime, interval: UInt64 = interval
    ) async throws {
        var catalogue =
            try await newest(in: store) { signer, _ in signer == key.signer } ?? Catalogue()
        var next = (catalogue.head?.sequence ?? 0) + 1
        while next + interval <= last + 1 {
            let listed = try await StoredManifest.list(
                from: next, through: last, limit: batchMax, in: store)
            guard let end = listed.last?.sequence else { return }
            for entry in listed {
                try Task.checkCancellation()
                guard let stored = try await entry.first(in: store)?.stored,
                    stored.manifest.kind == .point || key.signers.contains(stored.signer)
                else { continue }
                catalogue.add(stored)
            }
            next = end + 1
            try await catalogue.forgetPruned(in: store, now: now)
            guard let head = catalogue.head else { continue }
            let document = try await SignedDocument(signing: catalogue, with: key.signing)
            // Another coordinator's is as good.
            _ = try await store.create(
                Self.key(head.sequence), document.bytes,
                lock: policy.lock(keepingUntil: max(head.keepUntil, now)))
        }
    }

    private mutating func forgetPruned(in store: any ObjectStore, now: UTCTime) async throws {
        for point in points where point.keepUntil < now {
            guard try await store.versions(of: ChainManifest.key(point.sequence)).isEmpty else {
                continue
            }
            points.removeAll { $0.sequence == point.sequence }
        }
        let oldest = points.first?.sequence ?? 0
        runs = runs.enumerated().filter { $1.last > oldest || $0 == runs.count - 1 }.map(\.element)
    }
}
