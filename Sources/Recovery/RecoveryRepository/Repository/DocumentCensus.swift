import BackupRepository
import ObjectStorage
import Primitives
import RecordModel

/// The shared documents that some manifests list, each once. They are sorted in a scratch file, so their number is not
/// limited by memory.
package struct DocumentCensus {
    private static let batchMax = 10_000
    private static let problemsMax = 1_000

    struct Listed: Sendable {
        let object: DocumentObject
        /// The sequence numbers of the manifests that list it.
        var manifests: Set<UInt64>
    }

    private let copies: DocumentCopies
    private let workspace: Workspace
    private let sorter: ExternalSorter
    private var cursor: ExternalSorter.Cursor?
    private var ahead: Listed?
    /// The lists that cannot be read, by their manifest.
    private(set) var unreadable: [UInt64: BackupProblem] = [:]

    package init(of entries: [Chain.Entry], in chain: Chain, _ workspace: Workspace) async throws {
        (copies, self.workspace) = (DocumentCopies(in: chain.store), workspace)
        sorter = ExternalSorter(scratch: workspace.scratch)
        var manifests = Prefetcher(entries.filter { $0.documents > 0 }, bytes: \.listed.bytes) {
            (entry: Chain.Entry) -> [(UInt64, Pack)] in
            try await chain.manifest(of: entry).documentLists.map { (entry.sequence, $0) }
        }
        var lists: [(UInt64, Pack)] = []
        while let next = try await manifests.next() { lists += next }
        try await add(lists)
    }

    /// Only before the first `next`.
    mutating func add(_ lists: [(sequence: UInt64, list: Pack)]) async throws {
        var contents = Prefetcher(lists.map(\.list), bytes: \.bytes) {
            [store = copies.store] list -> Result<[DocumentObject], BackupProblem> in
            do { return .success(try await list.documents(in: store)) } catch let problem
                as BackupProblem
            {
                return .failure(problem)
            }
        }
        for (index, (sequence, _)) in lists.enumerated() {
            workspace.progress("reading lists of documents", index, of: lists.count)
            var tag = ByteWriter()
            tag.writeVarint(sequence)
            do {
                for object in try await contents.next()?.get() ?? [] {
                    try sorter.add(key: object.term.value[...], value: tag.bytes[...])
                }
            } catch var problem as BackupProblem {
                problem.reason += " (a list of documents, named by manifest \(sequence))"
                unreadable[sequence] = problem
            }
        }
    }

    /// In the order of their ids.
    mutating func next() throws -> Listed? {
        if cursor == nil, sorter.count > 0 { cursor = try sorter.cursor() }
        while let (key, value) = try cursor?.next() {
            var tag = ByteReader(Bytes(value))
            let sequence: UInt64 = try tag.readVarint("sequence")
            guard let object = DocumentObject(termValue: Bytes(key)) else {
                throw BackupProblem(.altered, "a file in \(workspace.scratch) has been altered")
            }
            if ahead?.object == object {
                ahead?.manifests.insert(sequence)
            } else if let done = exchange(
                &ahead, with: Listed(object: object, manifests: [sequence]))
            {
                return done
            }
        }
        return ahead.take()
    }

    /// Runs `work` for the documents in parallel, and `body` in order.
    mutating func forEach<Output: Sendable>(
        _ activity: String,
        _ work: @escaping @Sendable (DocumentCopies, Listed) async throws -> Output,
        then body: (Listed, Result<Output, BackupProblem>) -> Void
    ) async throws {
        var done = 0
        while true {
            var batch: [Listed] = []
            while batch.count < Self.batchMax, let listed = try next() { batch.append(listed) }
            if batch.isEmpty { return }
            var jobs = DocumentCopies.jobs(batch, object: \.object) {
                [copies] listed -> Result<Output, BackupProblem> in
                do { return .success(try await work(copies, listed)) } catch let problem
                    as BackupProblem
                {
                    return .failure(problem)
                }
            }
            for listed in batch {
                if let result = try await jobs.next() { body(listed, result) }
                done += 1
                workspace.progress(activity, done, of: 0)
            }
        }
    }

    /// - Returns: the first problems, the number of the others, and the manifests that any concerns.
    package mutating func verify(readsContent: Bool) async throws -> (
        problems: [BackupProblem], omitted: Int, manifests: Set<UInt64>
    ) {
        var problems: [BackupProblem] = unreadable.sorted { $0.key < $1.key }.map(\.value)
        var (omitted, manifests) = (0, Set(unreadable.keys))
        try await forEach("verifying documents") {
            _ = try await $0.find($1.object, readsContent: readsContent)
        } then: { listed, result in
            guard case .failure(var problem) = result else { return }
            manifests.formUnion(listed.manifests)
            problem.reason += " (named by manifest \(listed.manifests.max() ?? 0))"
            if problems.count < Self.problemsMax { problems.append(problem) } else { omitted += 1 }
        }
        return (problems, omitted, manifests)
    }
}
