import AuditTrail
import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel

/// Adds the backups that a second repository lacks. It checks signatures, links and hashes, so it needs no identity.
///
/// Documents and packs are stored before their manifest, and manifests in order, so an interrupted copy is a valid repository.
package struct RepositoryCopy: Sendable {
    /// Covers the default schedule: later segments need a point for up to two days.
    private static let lockMarginSeconds: Int64 = 2 * 86_400 + 60
    private static let warningsMax = 1_000

    package private(set) var manifests = 0
    package private(set) var packs = 0
    package private(set) var documents = 0
    package private(set) var bytes = 0
    /// Catalogues, key successions and objects of the audit log.
    package private(set) var others = 0
    /// What is damaged or missing in the source. The copy lacks the same, so that later backups still reach it.
    package private(set) var problems: [BackupProblem] = []
    /// The last manifest that both repositories have.
    package private(set) var last: UInt64 = 0

    private let source: any ObjectStore
    private let target: any ObjectStore
    private let lockMode: ObjectLock.Mode?
    private let sourceHasLocks: Bool
    private let now: UTCTime
    private let workspace: Workspace
    /// Whether the target's packs are read first, and replaced if they are damaged.
    private var replacesDamage = false

    /// Copies nothing yet.
    init(
        replacingDamageIn target: any ObjectStore, from source: any ObjectStore,
        lockMode: ObjectLock.Mode?, now: UTCTime, workspace: Workspace
    ) async throws {
        (self.source, self.target, self.lockMode, self.now) = (source, target, lockMode, now)
        (self.workspace, replacesDamage) = (workspace, true)
        sourceHasLocks = try await source.supportsLocks()
    }

    /// - Parameter repairs: go through the manifests that the copy has too, and add what they lack.
    /// - Parameter copiesOthers: false leaves the catalogue and the audit log, whose listing is long, to a later run.
    package init(
        from source: any ObjectStore, to writer: ChainWriter, trust: Trust,
        lockMode: ObjectLock.Mode?, now: UTCTime, repairs: Bool = false, copiesOthers: Bool = true,
        workspace: Workspace
    ) async throws {
        (self.source, target, self.lockMode, self.now) = (source, writer.store, lockMode, now)
        self.workspace = workspace
        sourceHasLocks = try await source.supportsLocks()
        let trust = try await trust.followingSuccessions(in: source)
        var writer = writer
        try await writer.synchronize(
            from: try await trust.catalogue(in: target)?.head?.sequence ?? 1)
        let chain = try await Self.chain(
            of: source, after: writer.head, isWhole: repairs, in: target, trust, workspace)
        try chain.requireNoFork()
        chain.warnings.forEach(workspace.warn)
        let copied = writer.head?.manifest.sequence ?? 0
        last = repairs ? 0 : copied
        for (sequence, problem) in chain.problems where sequence > last { report(problem) }
        let wanted = try await Self.manifests(of: chain, after: last)
        let successions = Dictionary(
            grouping: try await SuccessionObject.list(in: source), by: \.sequence)
        try await copyDocuments(of: wanted.map(\.listed), in: chain)
        var prepared = Prefetcher(wanted, countMax: 8, bytes: \.bytes) { [self] in
            try await copyPacks(of: $0.listed, sha256: $0.sha256)
        }
        for (index, (listed, sha256, _)) in wanted.enumerated() {
            workspace.progress("copying manifests", index, of: wanted.count)
            guard let (file, lock, outcomes) = try await prepared.next() else { break }
            // Once the manifest is stored, only a repair looks at it again.
            count(outcomes)
            let skipped = min(max(last, copied) + 1, listed.sequence)..<listed.sequence
            if writer.head != nil, let end = skipped.last,
                !chain.problems.contains(where: { skipped.contains($0.sequence) })
            {
                report(
                    BackupProblem(
                        .gap,
                        "manifests \(skipped.lowerBound) to \(end) were pruned from \(source) first; copy more often"
                    ))
            }
            for object in successions[listed.sequence] ?? [] {
                try await copy(object, with: file, lock: lock)
            }
            let key = ChainManifest.key(listed.sequence)
            if try await !target.create(key, file, lock: lock),
                try await StoredManifest.find(listed.sequence, sha256: sha256, in: target) == nil
            {
                throw BackupProblem(
                    .swapped, object: key, "\(target) has another manifest under this number")
            }
            (manifests, last) = (manifests + 1, listed.sequence)
        }
        if copiesOthers { try await copyOthers(trust, through: last) }
    }

    /// Only that of the manifest's own key: the copy's timestamps could not tell a forged one apart.
    mutating func copy(_ object: SuccessionObject, with manifest: Bytes, lock: ObjectLock?)
        async throws
    {
        guard
            try SignedDocument(verifying: manifest, named: ChainManifest.key(object.sequence))
                .signer == object.signer,
            let version = object.versions.originalFirst.first
        else { return }
        guard let succession = try await object.read(version, from: source) else {
            return report(
                BackupProblem(.malformed, object: version.key, "is not a valid key succession"))
        }
        if try await target.create(version.key, succession.encoded, lock: lock) { others += 1 }
    }

    /// Stores the shared documents that the target lacks, and extends the locks of the others.
    mutating func copyDocuments(of wanted: [ListedManifest], in chain: Chain) async throws {
        let without = Set(chain.entries.filter { $0.documents == 0 }.map(\.sequence))
        let listing: [ListedManifest] = wanted.filter { !without.contains($0.sequence) }
        var manifests = Prefetcher(listing, bytes: \.bytes) {
            [self] listed -> ([Pack], ObjectLock?) in
            let manifest: ChainManifest = try await listed.read(from: source).manifest
            let lock: ObjectLock? = try await self.lock(of: manifest, listed)
            return (manifest.documentLists, lock)
        }
        var (lists, locks) = ([(UInt64, Pack)](), [UInt64: ObjectLock]())
        for listed in listing {
            guard let (found, lock) = try await manifests.next() else { break }
            lists += found.map { (listed.sequence, $0) }
            locks[listed.sequence] = lock
        }
        var census = try await DocumentCensus(of: [], in: chain, workspace)
        try await census.add(lists)
        for (_, problem) in census.unreadable { report(problem) }
        let to = DocumentCopies(in: target)
        try await census.forEach("copying documents") {
            [locks, replacesDamage] from, listed -> Bool in
            let lock = listed.manifests.compactMap { locks[$0] }.max { $0.until < $1.until }
            let isNew: Bool = try await to.keep(
                listed.object, lock: lock, readsContent: replacesDamage
            ) { body in
                try await from.read(listed.object) { try await body($1) }
            }
            // It may have been stored wrongly.
            if isNew { _ = try await to.find(listed.object, readsContent: true) }
            return isNew
        } then: { listed, result in
            switch result {
            case .success(true): (documents, bytes) = (documents + 1, bytes + listed.object.bytes)
            case .success(false): break
            case .failure(let problem): report(problem)
            }
        }
    }

    mutating func count(_ outcomes: [Result<Int, BackupProblem>]) {
        for outcome in outcomes {
            switch outcome {
            case .success(0): break
            case .success(let size): (packs, bytes) = (packs + 1, bytes + size)
            case .failure(let problem): report(problem)
            }
        }
    }

    private mutating func report(_ problem: BackupProblem) {
        problems.append(problem)
        if problems.count <= Self.warningsMax { workspace.warn("not copied: \(problem)") }
    }

    /// The trusted ones, and the points with another signer that those link to.
    static func manifests(of chain: Chain, after last: UInt64) async throws
        -> [(listed: ListedManifest, sha256: String, bytes: Int)]
    {
        var wanted: [(listed: ListedManifest, sha256: String, bytes: Int)] = []
        for entry in chain.entries where entry.sequence > last {
            let (reached, index) = (wanted.last?.listed.sequence ?? last, wanted.count)
            var link =
                entry.followsBreak || entry.sequence == reached + 1
                ? nil : try await chain.manifest(of: entry).previous
            while let next = link, next.sequence > reached,
                let (listed, stored) = try await StoredManifest.list(
                    from: next.sequence, through: next.sequence, in: chain.store
                )
                .first?.first(in: chain.store, where: { $0.sha256 == next.sha256 })
            {
                wanted.insert((listed, stored.sha256, entry.bytes), at: index)
                link = stored.manifest.previous
            }
            wanted.append((entry.listed, entry.sha256, entry.bytes))
        }
        return wanted
    }

    /// The source's chain from the target's last manifest on.
    private static func chain(
        of source: any ObjectStore, after head: StoredManifest?, isWhole: Bool,
        in target: any ObjectStore,
        _ trust: Trust, _ workspace: Workspace
    ) async throws -> Chain {
        var rest: Chain?
        if !isWhole, let first = head?.manifest.sequence {
            rest = try await Chain(reading: source, only: [first...UInt64.max], trust, workspace)
        }
        let chain =
            if let rest { rest } else {
                try await Chain(reading: source, trust: trust, workspace: workspace)
            }
        guard let head else { return chain }
        let same = chain.entries.first { $0.sequence >= head.manifest.sequence }
        // If the source has pruned that manifest, the copy gets the same gap.
        let isContinued =
            same?.sequence == head.manifest.sequence
            ? same?.sha256 == head.sha256
            : same.map { trust.isSameCluster($0.signer, head.signer) } == true
                && same?.cluster == UInt64(head.manifest.clusterId, radix: 16)
        guard isContinued else {
            throw BackupProblem(
                .refused,
                "\(target) ends with manifest \(head.manifest.sequence), which \(source) does not continue; "
                    + "it holds other backups, or the source was rolled back")
        }
        return chain
    }

    /// - Returns: the manifest's file, the lock for it, and each pack's copied bytes or damage.
    func copyPacks(of listed: ListedManifest, sha256: String) async throws -> (
        Bytes, ObjectLock?, [Result<Int, BackupProblem>]
    ) {
        let key = ChainManifest.key(listed.sequence)
        guard
            case .bytes(let file) = try await source.read(
                key, version: listed.version, limit: ChainManifest.fileBytesMax),
            case let document = try SignedDocument(verifying: file, named: key),
            try Hex.encode(Crypto.sha256(document.bytes)) == sha256
        else { throw BackupProblem(.swapped, object: key, "was swapped while it was being read") }
        let manifest = try ChainManifest(decoding: document.content, named: key)
        let lock = try await lock(of: manifest, listed)
        var copies = Prefetcher(manifest.packs, bytes: \.bytes) {
            [source, target, replacesDamage] pack -> Result<Int, BackupProblem> in
            if replacesDamage {
                do {
                    _ = try await pack.fetch(from: target)
                    return .success(0)
                } catch is BackupProblem {}
            }
            let file: Bytes
            do { file = try await pack.fetch(from: source) } catch let problem as BackupProblem {
                return .failure(problem)
            }
            if try await !target.create(pack.key, file, lock: lock), replacesDamage {
                try await target.replace(pack.key, with: file, lock: lock)
            }
            // It may have been there before, or have been stored wrongly.
            return .success(try await pack.fetch(from: target).count)
        }
        var outcomes: [Result<Int, BackupProblem>] = []
        while let outcome = try await copies.next() { outcomes.append(outcome) }
        return (document.bytes, lock, outcomes)
    }

    private func lock(of manifest: ChainManifest, _ listed: ListedManifest) async throws
        -> ObjectLock?
    {
        try await lock(
            of: ObjectVersion(
                key: ChainManifest.key(listed.sequence), id: listed.version, stored: listed.stored,
                bytes: listed.bytes, isDeleteMarker: false),
            otherwiseUntil: manifest.keepUntil.adding(seconds: Self.lockMarginSeconds))
    }

    /// As long as the original's. nil if that has ended.
    private func lock(of version: ObjectVersion, otherwiseUntil time: UTCTime) async throws
        -> ObjectLock?
    {
        guard let lockMode else { return nil }
        let until = sourceHasLocks ? try await source.lock(of: version)?.until ?? time : time
        return until > now.adding(seconds: 60) ? ObjectLock(mode: lockMode, until: until) : nil
    }

    /// The newest catalogue, and the sealed copy of the audit log. The latter can only be checked with an identity.
    mutating func copyOthers(_ trust: Trust, through last: UInt64) async throws {
        var wanted: [ObjectVersion] = []
        let head = try await trust.catalogue(in: source)?.head
        if let head, head.sequence <= last {
            wanted += try await source.versions(of: Catalogue.key(head.sequence)).originalFirst
                .prefix(1)
        }
        var sizes: [String: Int] = [:]
        try await target.list(prefix: AuditObject.prefix, after: nil) {
            sizes[$0[0].key] = $0.originalFirst.first?.bytes
        }
        try await source.list(prefix: AuditObject.prefix, after: nil) { versions in
            guard let original = versions.originalFirst.first else { return }
            guard let size = sizes[original.key] else { return wanted.append(original) }
            guard size != original.bytes else { return }
            report(
                BackupProblem(
                    .swapped, object: original.key, "\(target) has another object under this name"))
        }
        let until = try await StoredManifest.find(last, in: target)?.manifest.keepUntil ?? now
        for version in wanted where trust.trustedBefore.map({ version.stored < $0 }) ?? true {
            guard
                case .bytes(let file) = try await source.read(
                    version.key, version: version.id, limit: version.bytes)
            else { throw BackupProblem(.missing, object: version.key, "vanished during the copy") }
            let lock = try await lock(of: version, otherwiseUntil: until)
            if try await target.create(version.key, file, lock: lock) { others += 1 }
        }
    }
}
