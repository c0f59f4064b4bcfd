import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecoveryRepository

/// Copies documents from a repository into a bucket. An object that is intact there is left alone, so every method may
/// be repeated.
package struct DocumentRestore {
    /// The documents that begin within so many bytes of packs are one job.
    private static let jobBytes = 64 << 20
    private static let jobsMax = 4
    /// In flight for one job. The HTTP client keeps 32 connections to a host.
    private static let requestsMax = 8

    private struct Outcome: Sendable {
        var copied = 0
        /// Those that this part of the repository cannot supply.
        var failed: [DocumentUse] = []
        var problem: BackupProblem?
    }

    package let chain: Chain
    private let identities: [AgeIdentity]
    private let bucket: DocumentBucket
    private let workspace: Workspace
    package private(set) var copied = 0

    package init(
        from chain: Chain, identities: [AgeIdentity], into bucket: DocumentBucket,
        workspace: Workspace
    ) {
        (self.chain, self.identities) = (chain, identities)
        (self.bucket, self.workspace) = (bucket, workspace)
    }

    /// Copies every document of these manifests, and takes any that they lack from others.
    ///
    /// - Parameter bases: whole keyspaces; nil for all.
    /// - Returns: those that no manifest has; nil if a list is damaged, so that they are not known.
    package mutating func copyAll(in entries: [Chain.Entry], of bases: Set<String>?) async throws
        -> [DocumentUse]?
    {
        var (failed, isKnown, done) = ([DocumentUse](), true, 0)
        let total: Int = entries.reduce(0) { $0 + $1.documents }
        for entry in entries {
            for packed in try await parts(of: entry, in: chain, of: bases) {
                for list in packed.archived.lists {
                    guard let listed = try await read({ try await packed.entries(in: list) }) else {
                        isKnown = false
                        continue
                    }
                    failed += try await copy(listed, from: packed, progress: (done, total))
                    done += listed.count
                }
                for list in packed.archived.sharedLists ?? [] {
                    guard let listed = try await read({ try await list.documents(in: chain.store) })
                    else {
                        isKnown = false
                        continue
                    }
                    // Their keys come from the rows, if they matter.
                    failed += try await copyShared(listed, progress: (done, total)).map {
                        DocumentUse($0, key: [])
                    }
                    done += listed.count
                }
            }
        }
        let lacking: [DocumentUse] = try await copy(failed)
        return isKnown ? lacking : nil
    }

    /// Copies these documents from any manifests. An untrusted one will do, since each copy must have its digest.
    ///
    /// - Returns: those that no manifest has.
    package mutating func copy(_ uses: [DocumentUse]) async throws -> [DocumentUse] {
        let all = Dictionary(uses.map { ($0.object, $0) }) { $0.key.isEmpty ? $1 : $0 }
        var wanted: [DocumentObject: DocumentUse] = [:]
        for object in try await copyShared(Array(all.keys)) { wanted[object] = all[object] }
        var searched: Set<String> = []
        try await search(chain, for: &wanted, &searched)
        if !wanted.isEmpty {
            let whole: Chain = try await chain.widened().withUntrusted(workspace: workspace)
            try await search(whole, for: &wanted, &searched)
        }
        return wanted.values.sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }

    /// - Returns: those that neither the bucket nor the repository's shared copies have.
    private mutating func copyShared(
        _ objects: [DocumentObject], progress: (done: Int, total: Int) = (0, 0)
    ) async throws -> [DocumentObject] {
        var jobs = DocumentCopies.jobs(objects, object: \.self) {
            [bucket, copies = DocumentCopies(in: chain.store)] object -> Outcome in
            guard try await bucket.damage(of: object, readsContent: true) != nil else {
                return Outcome()
            }
            do {
                try await copies.read(object) {
                    try await bucket.write($1, to: object.id, part: $0, replacing: true)
                }
                return Outcome(copied: 1)
            } catch let problem as BackupProblem {
                return Outcome(problem: problem)
            }
        }
        var failed: [DocumentObject] = []
        for (index, object) in objects.enumerated() {
            guard let outcome = try await jobs.next() else { break }
            copied += outcome.copied
            workspace.progress("restoring documents", progress.done + index, of: progress.total)
            guard let problem = outcome.problem else { continue }
            // Without a list, nothing says that the copy should be there.
            if progress.total > 0, failed.count < 10 { workspace.warn("\(problem)") }
            failed.append(object)
        }
        return failed
    }

    /// - Parameter searched: the hashes of the manifests that have been.
    private mutating func search(
        _ chain: Chain, for wanted: inout [DocumentObject: DocumentUse],
        _ searched: inout Set<String>
    ) async throws {
        for entry in chain.entries.reversed()
        where !wanted.isEmpty && searched.insert(entry.sha256).inserted {
            for packed in try await parts(of: entry, in: chain, of: nil) {
                for list in packed.archived.lists where !wanted.isEmpty {
                    let found: [ArchivedDocuments.Entry] =
                        (try await read { try await packed.entries(in: list) } ?? [])
                        .filter { $0.offset != nil && wanted[$0.use.object] != nil }
                    let failed = Set(try await copy(found, from: packed).map(\.object))
                    for each in found where !failed.contains(each.use.object) {
                        wanted[each.use.object] = nil
                    }
                }
            }
        }
    }

    private func parts(of entry: Chain.Entry, in chain: Chain, of bases: Set<String>?) async throws
        -> [PackedDocuments]
    {
        guard entry.documents > 0 else { return [] }
        return try await chain.manifest(of: entry).keyspaces.compactMap { group in
            guard bases?.contains(String(group.name.prefix { $0 != "." })) != false else {
                return nil
            }
            return group.documents.map {
                PackedDocuments($0, in: chain.store, identities: identities)
            }
        }
    }

    /// nil if it is damaged, or sealed to other identities.
    private func read<Row>(_ list: () async throws -> [Row]) async throws -> [Row]? {
        do { return try await list() } catch let problem as BackupProblem {
            workspace.warn("a list of documents cannot be read: \(problem)")
            return nil
        }
    }

    /// - Returns: those that are still not intact.
    private mutating func copy(
        _ entries: [ArchivedDocuments.Entry], from packed: PackedDocuments,
        progress: (done: Int, total: Int) = (0, 0)
    ) async throws -> [DocumentUse] {
        let batches: [[ArchivedDocuments.Entry]] = Dictionary(grouping: entries) {
            ($0.offset ?? 0) / Self.jobBytes
        }.sorted { $0.key < $1.key }.map(\.value)
        var jobs = Prefetcher<[ArchivedDocuments.Entry], Outcome>(batches, countMax: Self.jobsMax) {
            [bucket] in try await Self.copy($0, from: packed, into: bucket)
        }
        var (failed, done) = ([DocumentUse](), progress.done)
        for batch in batches {
            guard let outcome = try await jobs.next() else { break }
            if let problem = outcome.problem { workspace.warn("\(problem)") }
            (copied, done) = (copied + outcome.copied, done + batch.count)
            failed += outcome.failed
            workspace.progress("restoring documents", done, of: progress.total)
        }
        return failed
    }

    private static func copy(
        _ entries: [ArchivedDocuments.Entry], from packed: PackedDocuments,
        into bucket: DocumentBucket
    ) async throws -> Outcome {
        var checks = Prefetcher(entries, countMax: requestsMax) {
            try await bucket.damage(of: $0.use.object, readsContent: true) != nil
        }
        var needed: [ArchivedDocuments.Entry] = []
        for entry in entries where try await checks.next() == true { needed.append(entry) }
        return try await withThrowingTaskGroup(of: Void.self) { writes in
            var (packed, outcome, started) = (packed, Outcome(), 0)
            for entry in needed {
                guard let offset = entry.offset else {
                    outcome.failed.append(entry.use)
                    continue
                }
                do {
                    try await packed.read(entry.use.object, at: offset) { number, part in
                        started += 1
                        if started > requestsMax { try await writes.next() }
                        writes.addTask {
                            try await bucket.write(
                                part, to: entry.use.object.id, part: number, replacing: true)
                        }
                    }
                    outcome.copied += 1
                } catch let problem as BackupProblem {
                    outcome.failed.append(entry.use)
                    outcome.problem = problem
                }
            }
            try await writes.waitForAll()
            return outcome
        }
    }
}

extension [DocumentUse] {
    /// For a message: the first few resources, and the number of the others.
    package var resources: String {
        let names: [String] = Set(map(\.resource)).sorted()
        return names.prefix(20).joined(separator: ", ")
            + (names.count > 20 ? " and \(names.count - 20) more" : "")
    }
}
