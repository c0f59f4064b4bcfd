import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import SnapshotArchive
import Threading

/// Reads the documents of one group's part of a manifest. It keeps the last pack, so read them in their order.
///
/// Its methods throw `BackupProblem` for damage.
package struct PackedDocuments: Sendable {
    package let archived: ArchivedDocuments
    private let store: any ObjectStore
    private let identities: [AgeIdentity]
    /// Where each pack ends.
    private let ends: [Int]
    private var last: (index: Int, bytes: Bytes)?

    package init(
        _ archived: ArchivedDocuments, in store: any ObjectStore, identities: [AgeIdentity]
    ) {
        (self.archived, self.store, self.identities) = (archived, store, identities)
        ends = archived.packs.reduce(into: []) { $0.append(($0.last ?? 0) + $1.uncompressedBytes) }
    }

    package func entries(in list: Pack) async throws -> [ArchivedDocuments.Entry] {
        let rows: Bytes = try await open(list)
        guard let entries = try? ArchivedDocuments.entries(in: rows), entries.count == list.rowCount
        else { throw BackupProblem(.malformed, object: list.key, "is not a list of documents") }
        return entries
    }

    /// Passes each part with its number to `body`. The last is passed only if the whole has its digest.
    package mutating func read(
        _ object: DocumentObject, at offset: Int, _ body: (Int, Bytes) async throws -> Void
    ) async throws {
        guard offset <= (ends.last ?? 0) - object.bytes else {
            throw BackupProblem(.malformed, "object \(object.name) lies outside its packs")
        }
        let hash = try RunningSHA256()
        for number in 0..<object.partCount {
            let start: Int = offset + number * DocumentObject.partBytes
            let part: Bytes = try await bytes(start..<start + object.bytes(ofPart: number))
            try hash.update(part)
            if number == object.partCount - 1, try hash.finish() != object.sha256 {
                throw BackupProblem(
                    .digestMismatch, "the copy of object \(object.name) does not have its digest")
            }
            try await body(number, part)
        }
    }

    private mutating func bytes(_ range: Range<Int>) async throws -> Bytes {
        var found: Bytes = []
        while found.count < range.count {
            let position: Int = range.lowerBound + found.count
            let index: Int = pack(at: position)
            if last?.index != index { last = (index, try await open(archived.packs[index])) }
            let content: Bytes = last?.bytes ?? []
            found += content.suffix(ends[index] - position).prefix(range.count - found.count)
        }
        return found
    }

    private func pack(at position: Int) -> Int {
        var (low, high) = (0, ends.count - 1)
        while low < high {
            let middle: Int = (low + high) / 2
            if ends[middle] > position { high = middle } else { low = middle + 1 }
        }
        return low
    }

    private func open(_ pack: Pack) async throws -> Bytes {
        let file: Bytes = try await pack.fetch(from: store)
        return try await offload { [identities] in try pack.open(file, with: identities) }
    }
}

/// Verification.
extension PackedDocuments {
    private static let problemsMax = 100

    /// Without identities it checks the packs' hashes, and with them each document's digest.
    package mutating func problems(of entry: Chain.Entry) async throws -> [BackupProblem] {
        var problems: [BackupProblem] = []
        func attempt(_ subject: String, _ check: () async throws -> Void) async throws {
            do { try await check() } catch var problem as BackupProblem {
                problem.reason += " (\(subject), named by manifest \(entry.sequence))"
                if problems.count < Self.problemsMax { problems.append(problem) }
            }
        }
        var unread: Set<Int> = Set(archived.packs.indices)
        var lost: [String] = []
        for list in archived.lists {
            var entries: [ArchivedDocuments.Entry] = []
            try await attempt("a list of documents") {
                if identities.isEmpty {
                    _ = try await list.fetch(from: store)
                } else {
                    entries = try await self.entries(in: list)
                }
            }
            for listed in entries {
                guard let offset = listed.offset else {
                    if lost.count < 5 { lost.append(listed.use.resource) }
                    continue
                }
                try await attempt("the document of \(printable(listed.use.resource))") {
                    let object: DocumentObject = listed.use.object
                    let end: Int = min(offset, .max - object.bytes) + object.bytes - 1
                    unread.subtract(pack(at: offset)...pack(at: end))
                    try await read(object, at: offset) { _, _ in }
                }
            }
        }
        for index in unread.sorted() {
            try await attempt("documents") {
                _ = try await archived.packs[index].fetch(from: store)
            }
        }
        if archived.lost > 0 { problems.append(entry.lacking(archived.lost, of: lost)) }
        return problems
    }
}

extension Chain.Entry {
    /// - Parameter resources: some of those concerned, if they are known.
    func lacking(_ count: Int, of resources: [String] = []) -> BackupProblem {
        BackupProblem(
            .missing, object: key,
            "lacks \(count.counting("document")) that the bucket had lost"
                + (resources.isEmpty ? "" : ", of \(resources.joined(separator: ", "))")
                + "; run `spinectl documents repair`, and then `spinectl backup now`")
    }
}
