import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import Threading

/// Copies the documents that one group's rows need from the bucket into the repository: `note`… and `copy`, any
/// number of times, then `finish`.
///
/// A missing or altered object is listed as lost. Otherwise one such object would stop the backups of every record.
package struct DocumentPacker: Sendable {
    package enum Form: Sendable {
        /// Each part has its documents in packs of its own, which release 0.5.0 can read.
        case packed
        /// `DocumentCopies`. Of those that are there already, only the chosen ones are read and checked.
        case shared(checking: @Sendable (DocumentObject) -> Bool)

        /// Checks another share of the copies in each turn.
        ///
        /// - Parameter total: about the size of all documents.
        package static func shared(total: UInt64, turn: UInt64) -> Form {
            let shares: UInt64 = 1 + total / checkedBytesTarget
            return .shared { (UInt64($0.id[0]) << 8 | UInt64($0.id[1])) % shares == turn % shares }
        }
    }

    /// What all groups of a full point read of the copies that they reuse.
    private static let checkedBytesTarget: UInt64 = 256 << 30
    /// Of the parts that are copied or checked at once.
    private static let bytesInFlightMax = 9 << 20
    /// With so many documents noted, `isFull` asks for a `copy`.
    private static let pendingMax = 50_000
    /// Segments follow every upload, so their packs are small, to save memory.
    private static let segmentPackBytes = 4 << 20
    private static let lostListedMax = 1_000

    private let store: any ObjectStore
    private let recipients: [AgeRecipient]
    private let lock: ObjectLock?
    private let packBytes: Int
    private var pending: [DocumentUse] = []
    private var pendingObjects: Set<DocumentObject> = []
    private var archived = ArchivedDocuments()
    private var buffer: Bytes = []
    private var offset = 0
    private var upload: Task<Pack, any Error>?
    /// Of the shared copies that it has stored.
    package private(set) var copiedBytes = 0
    /// The first of the lost documents.
    package private(set) var lost: [DocumentUse] = []

    package init(
        _ kind: ChainManifest.Kind, store: any ObjectStore, policy: SealingPolicy, now: UTCTime,
        packBytes: Int? = nil
    ) {
        (self.store, recipients) = (store, policy.recipients)
        lock = policy.lock(keepingUntil: policy.keepUntil(kind, from: now))
        self.packBytes = packBytes ?? (kind == .point ? Pack.bytesTarget : Self.segmentPackBytes)
    }

    package var isFull: Bool { pending.count >= Self.pendingMax }
    package var hasPending: Bool { !pending.isEmpty }

    /// - Parameter rows: whole rows of a FHIR group.
    package mutating func note(_ rows: Bytes) throws {
        for use in try DocumentUse.all(inRows: rows[...]) { note(use) }
    }

    package mutating func note(_ use: DocumentUse) {
        if pendingObjects.insert(use.object).inserted { pending.append(use) }
    }

    /// Copies the documents that have been noted. No list names an object twice.
    ///
    /// - Parameters:
    ///   - bucket: nil if the cluster has none, so that they are all lost.
    ///   - progress: called after each part.
    package mutating func copy(
        from bucket: DocumentBucket?, as form: Form, progress: @escaping @Sendable () -> Void = {}
    ) async throws {
        let uses: [DocumentUse] = exchange(&pending, with: [])
        pendingObjects = []
        guard case .shared(let isChecked) = form else {
            return try await pack(uses, from: bucket, progress)
        }
        let absent: Set<DocumentObject> = try await share(
            uses.map(\.object), from: bucket, isChecked, progress)
        // Their list names the resources, so it is sealed.
        try await pack(uses.filter { absent.contains($0.object) }, from: nil, progress)
        let held: [DocumentObject] = uses.map(\.object).filter { !absent.contains($0) }
        guard !held.isEmpty else { return }
        let (list, file) = try await offload(isBackground: true) { try Pack.list(of: held) }
        _ = try await store.create(list.key, file, lock: lock)
        archived.sharedLists = (archived.sharedLists ?? []) + [list]
        archived.count += held.count
    }

    /// - Returns: those that neither the repository nor the bucket has.
    private mutating func share(
        _ objects: [DocumentObject], from bucket: DocumentBucket?,
        _ isChecked: @escaping @Sendable (DocumentObject) -> Bool,
        _ progress: @escaping @Sendable () -> Void
    ) async throws -> Set<DocumentObject> {
        let (copies, lock) = (DocumentCopies(in: store), lock)
        var reuses = Prefetcher(objects, countMax: DocumentCopies.requestsMax) { object -> Bool in
            defer { progress() }
            return isChecked(object) ? false : try await copies.reuse(object, lock: lock)
        }
        var rest: [DocumentObject] = []
        for object in objects where try await reuses.next() == false { rest.append(object) }
        var jobs = DocumentCopies.jobs(rest, object: \.self, bytesMax: Self.bytesInFlightMax) {
            object -> Int? in
            defer { progress() }
            do {
                let isNew: Bool = try await copies.keep(
                    object, lock: lock, readsContent: isChecked(object)
                ) {
                    body in
                    guard let bucket else {
                        throw DocumentDamage.missing(object: object.name, part: 0)
                    }
                    try await bucket.verify(object) {
                        try await body($0)
                        progress()
                    }
                }
                return isNew ? object.bytes : 0
            } catch  where error is DocumentDamage || error is BackupProblem {
                return nil
            }
        }
        var absent: Set<DocumentObject> = []
        for object in rest {
            if case let bytes?? = try await jobs.next() {
                copiedBytes += bytes
            } else {
                absent.insert(object)
            }
        }
        return absent
    }

    private mutating func pack(
        _ uses: [DocumentUse], from bucket: DocumentBucket?, _ progress: () -> Void
    ) async throws {
        // Objects of one part are read ahead, and the others are streamed.
        var ahead = Prefetcher<DocumentObject, Bytes?>(
            uses.map(\.object).filter { $0.partCount == 1 }, bytesMax: 8 << 20, bytes: \.bytes
        ) { object in
            var whole: Bytes?
            do { try await bucket?.verify(object) { whole = $0 } } catch is DocumentDamage {
                return nil
            }
            return whole
        }
        var (list, listed) = (ByteWriter(), 0)
        for (index, use) in uses.enumerated() {
            var entry = ArchivedDocuments.Entry(use: use, offset: offset)
            if use.object.partCount > 1 {
                if try await !stream(use.object, from: bucket, progress) { entry.offset = nil }
            } else if case let whole?? = try await ahead.next() {
                try await append(whole)
                progress()
            } else {
                entry.offset = nil
            }
            if entry.offset == nil {
                archived.lost += 1
                if lost.count < Self.lostListedMax { lost.append(use) }
            }
            entry.encode(into: &list)
            listed += 1
            guard list.count >= packBytes || index == uses.count - 1 else { continue }
            let sealed: Pack = try await seal(list.bytes, count: listed).cancellableValue
            archived.lists.append(sealed)
            archived.count += listed
            (list, listed) = (ByteWriter(), 0)
        }
    }

    /// Waits until everything that `copy` has taken is in the repository.
    ///
    /// - Returns: nil if the rows need no document.
    package mutating func finish() async throws -> ArchivedDocuments? {
        precondition(pending.isEmpty, "\(pending.count) documents have not been copied")
        try await closePack()
        try await collect()
        return archived.count > 0 ? archived : nil
    }

    /// - Returns: false if it is lost. The parts before the damage stay in the packs, unused.
    private mutating func stream(
        _ object: DocumentObject, from bucket: DocumentBucket?, _ progress: () -> Void
    ) async throws -> Bool {
        guard let bucket else { return false }
        do {
            try await bucket.verify(object) { part in
                try await append(part)
                progress()
            }
        } catch is DocumentDamage {
            return false
        }
        return true
    }

    private mutating func append(_ bytes: Bytes) async throws {
        if buffer.count + bytes.count > packBytes { try await closePack() }
        if buffer.isEmpty { buffer = bytes } else { buffer += bytes }
        offset += bytes.count
    }

    private mutating func closePack() async throws {
        guard !buffer.isEmpty else { return }
        try await collect()
        let bytes: Bytes = exchange(&buffer, with: [])
        upload = seal(bytes, count: 1)
    }

    private mutating func collect() async throws {
        guard let running = upload.take() else { return }
        let pack: Pack = try await running.cancellableValue
        archived.packs.append(pack)
    }

    private func seal(_ bytes: Bytes, count: Int) -> Task<Pack, any Error> {
        TaskScope.spawn { [store, recipients, lock] in
            let (pack, file) = try await offload(isBackground: true) {
                try Pack.seal(bytes, count: count, to: recipients)
            }
            _ = try await store.create(pack.key, file, lock: lock)
            return pack
        }
    }
}
