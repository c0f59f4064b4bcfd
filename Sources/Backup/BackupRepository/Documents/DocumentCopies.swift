import ObjectStorage
import Primitives
import RecordModel
import Threading

/// A repository's copies of documents, which all its manifests share (docs/formats/repository.md, "Documents").
///
/// Members can neither overwrite nor delete, so a damaged copy is superseded by one with another number. A copy's last
/// part is stored only once the whole has had its digest.
package struct DocumentCopies: Sendable {
    package static let prefix = "documents/"
    /// Documents that are looked up or locked at once. The HTTP client keeps as many connections to a host.
    package static let requestsMax = 32
    /// Unused numbers that one call tries, since others may be writing under them.
    private static let attemptsMax = 4

    /// Passes each part of a document in order, and throws unless the whole has its digest.
    package typealias Source = (_ body: (Bytes) async throws -> Void) async throws -> Void

    package struct Copy: Sendable {
        package let number: Int
        /// By the part's number: all versions, oldest first.
        package var versions: [Int: [ObjectVersion]] = [:]

        /// Only these count, whatever has been laid over them.
        package var originals: [ObjectVersion] { versions.keys.sorted().compactMap(original) }

        func original(_ part: Int) -> ObjectVersion? { versions[part]?.originalFirst.first }

        func isWhole(_ object: DocumentObject) -> Bool {
            (0..<object.partCount).allSatisfy { original($0)?.bytes == object.bytes(ofPart: $0) }
        }
    }

    private struct Occupied: Error {}

    package let store: any ObjectStore

    package init(in store: any ObjectStore) { self.store = store }

    /// The start of the keys of a document. The folders keep a directory's listings short.
    package static func prefix(of id: Bytes) -> String {
        let name: String = Hex.encode(id)
        return "\(prefix)\(name.prefix(3))/\(name)."
    }

    private static func key(_ id: Bytes, copy: Int, part: Int) -> String {
        "\(prefix(of: id))\(copy).\(part)"
    }

    /// Passes the copies of each document, in the order of their ids. Other objects are ignored.
    package func forEach(
        under prefix: String = prefix, _ body: (_ id: Bytes, [Copy]) async throws -> Void
    ) async throws {
        var (last, copies): (Bytes, [Int: Copy]) = ([], [:])
        func flush() async throws {
            let dated: [(UTCTime, Copy)] = exchange(&copies, with: [:]).values.map {
                ($0.originals.map(\.stored).max() ?? UTCTime(microseconds: 0), $0)
            }
            guard !dated.isEmpty else { return }
            // Newest first, so that writers and pruning choose the same one.
            try await body(
                last, dated.sorted { ($0.0, $0.1.number) > ($1.0, $1.1.number) }.map(\.1))
        }
        try await store.list(prefix: prefix, after: nil) { (versions: [ObjectVersion]) -> Void in
            let fields = versions[0].key.dropFirst(Self.prefix.count + 4).split(separator: ".")
            guard fields.count == 3, let id = Hex.decode(String(fields[0])),
                id.count == DocumentObject.idBytes, let number = Int(fields[1]),
                let part = Int(fields[2]), versions[0].key == Self.key(id, copy: number, part: part)
            else { return }
            if id != last { try await flush() }
            last = id
            copies[number, default: Copy(number: number)].versions[part] = versions
        }
        try await flush()
    }

    private func copies(of object: DocumentObject) async throws -> [Copy] {
        var found: [Copy] = []
        try await forEach(under: Self.prefix(of: object.id)) { found = $1 }
        return found
    }

    private func isArchived(_ version: ObjectVersion) async throws -> Bool {
        version.mayBeArchived ? try await store.size(of: version.key) == nil : false
    }

    /// The copies whose parts are all there and not archived. It reads no content.
    ///
    /// - Throws: `BackupProblem` if there is none.
    func available(_ object: DocumentObject, among listed: [Copy]? = nil) async throws -> [Copy] {
        var problem = BackupProblem(
            .missing, object: Self.prefix(of: object.id) + "*",
            "the document's copy is missing or has the wrong size")
        var whole: [Copy] = []
        let all: [Copy] = if let listed { listed } else { try await copies(of: object) }
        next: for copy in all where copy.isWhole(object) {
            for version in copy.originals where try await isArchived(version) {
                problem = BackupProblem(.unreadable, object: version.key, "is archived")
                continue next
            }
            whole.append(copy)
        }
        guard !whole.isEmpty else { throw problem }
        return whole
    }

    /// The store's refusal to read the document's last part; nil if it gives that of any whole copy, or has none.
    func refusal(of object: DocumentObject) async throws -> BackupProblem? {
        var problem: BackupProblem?
        for copy in try await copies(of: object) where copy.isWhole(object) {
            guard let last = copy.originals.last,
                case .unreadable(let reason) = try await store.read(
                    last.key, version: last.id, limit: last.bytes)
            else { return nil }
            problem = BackupProblem(.unreadable, object: last.key, reason)
        }
        return problem
    }

    /// Finds the copy that counts.
    ///
    /// - Parameter readsContent: false checks the digest only if several are available.
    /// - Throws: `BackupProblem` if there is none.
    package func find(_ object: DocumentObject, among listed: [Copy]? = nil, readsContent: Bool)
        async throws -> Copy
    {
        let whole: [Copy] = try await available(object, among: listed)
        for copy in whole.dropLast() {
            do {
                try await read(object, from: copy) { _, _ in }
                return copy
            } catch is BackupProblem {}
        }
        let last: Copy = whole[whole.count - 1]
        if readsContent || whole.count > 1 { try await read(object, from: last) { _, _ in } }
        return last
    }

    /// Passes each part with its number. The last is passed only if the whole has its digest.
    ///
    /// - Throws: `BackupProblem` if there is no intact copy.
    package func read(_ object: DocumentObject, _ body: (Int, Bytes) async throws -> Void)
        async throws
    {
        let all: [Copy] = try await copies(of: object)
        let whole: [Copy] = all.filter { $0.isWhole(object) }
        // The only copy may have been retrieved from an archive.
        let copy: Copy =
            whole.count == 1 ? whole[0] : try await find(object, among: all, readsContent: false)
        try await read(object, from: copy, body)
    }

    private func read(
        _ object: DocumentObject, from copy: Copy, _ body: (Int, Bytes) async throws -> Void
    ) async throws {
        let hash = try BackgroundSHA256()
        for part in 0..<object.partCount {
            let key: String = Self.key(object.id, copy: copy.number, part: part)
            let content: ObjectContent = try await store.read(
                key, version: copy.original(part)?.id, limit: object.bytes(ofPart: part))
            if case .unreadable(let reason) = content {
                throw BackupProblem(.unreadable, object: key, reason)
            }
            guard case .bytes(let bytes) = content, bytes.count == object.bytes(ofPart: part) else {
                throw BackupProblem(.missing, object: key, "changed while it was being read")
            }
            try await offload(isBackground: true) { try hash.update(bytes) }
            if part == object.partCount - 1, try hash.finish() != object.sha256 {
                throw BackupProblem(
                    .altered, object: key, "altered: the document's copy does not have its digest")
            }
            try await body(part, bytes)
        }
    }

    /// Extends the lock of a copy that is here, without reading any content.
    ///
    /// - Returns: false if that takes `keep`.
    package func reuse(_ object: DocumentObject, lock: ObjectLock?) async throws -> Bool {
        let whole: [Copy] = try await copies(of: object).filter { $0.isWhole(object) }
        guard whole.count == 1 else { return false }
        return try await reuse(object, among: whole, lock: lock, readsContent: false)
    }

    private func reuse(
        _ object: DocumentObject, among all: [Copy], lock: ObjectLock?, readsContent: Bool
    ) async throws -> Bool {
        let copy: Copy
        do {
            copy = try await find(object, among: all, readsContent: readsContent)
        } catch is BackupProblem {
            return false
        }
        guard let lock else { return true }
        for version in copy.originals where try await !store.extendLock(of: version, to: lock) {
            return false
        }
        return true
    }

    /// Leaves a copy here that has this lock at least.
    ///
    /// - Parameter source: called only if there is no copy to reuse. Its errors are passed on.
    /// - Returns: whether it has stored one.
    /// - Throws: `BackupProblem` if a damaged copy's replacement cannot be read either.
    package func keep(
        _ object: DocumentObject, lock: ObjectLock?, readsContent: Bool, from source: Source
    ) async throws -> Bool {
        let all: [Copy] = try await copies(of: object)
        if try await reuse(object, among: all, lock: lock, readsContent: readsContent) {
            return false
        }
        let interrupted: [Copy] = all.filter { $0.versions[object.partCount - 1] == nil }
        let taken = Set(all.map(\.number))
        let unused: [Int] = (0..<all.count + Self.attemptsMax).filter { !taken.contains($0) }
        for copy in Array(interrupted.prefix(1)) + unused.map({ Copy(number: $0) }) {
            do {
                var (part, last): (Int, Bytes) = (0, [])
                try await source { bytes in
                    guard part < object.partCount - 1 else { return last = bytes }
                    try await write(bytes, of: object, part: part, in: copy, lock)
                    part += 1
                }
                try await write(last, of: object, part: part, in: copy, lock)
                if all.count > interrupted.count { _ = try await find(object, readsContent: true) }
                return true
            } catch is Occupied {}
        }
        throw ObjectStoreError(
            "\(store): another writer keeps storing other bytes under \(Self.prefix(of: object.id))*"
        )
    }

    private func write(
        _ bytes: Bytes, of object: DocumentObject, part: Int, in copy: Copy, _ lock: ObjectLock?
    ) async throws {
        let key: String = Self.key(object.id, copy: copy.number, part: part)
        if copy.original(part) == nil, try await store.create(key, bytes, lock: lock) { return }
        guard let version = try await store.versions(of: key).originalFirst.first,
            try await !isArchived(version),
            try await store.read(key, version: version.id, limit: bytes.count) == .bytes(bytes)
        else { throw Occupied() }
        if let lock, try await !store.extendLock(of: version, to: lock) { throw Occupied() }
    }
}

extension DocumentCopies {
    /// Runs a job for each document, with a bound on the parts in memory.
    package static func jobs<Job: Sendable, Output: Sendable>(
        _ jobs: [Job], object: @escaping (Job) -> DocumentObject, bytesMax: Int = 128 << 20,
        _ work: @escaping @Sendable (Job) async throws -> Output
    ) -> Prefetcher<Job, Output> {
        Prefetcher(
            jobs, countMax: requestsMax, bytesMax: bytesMax,
            bytes: { object($0).bytes(ofPart: 0) }, work: work)
    }
}
