import Cryptography
import OutgoingHTTP
import Primitives
import RecordModel
import Synchronization
import Threading

/// Encrypts and decrypts documents for requests whose clients are waiting.
///
/// After a request to the bucket has failed slowly, only one at a time tries it again, and the others fail at once. A
/// bucket that hangs therefore cannot tie up the memory and the admission that other requests need.
package final class DocumentStore: Sendable {
    /// For one part, retries included.
    private static let partTimeMax: Duration = .seconds(20)
    /// A quicker failure ties little up, and may be a refusal of only that request. The pauses of the retries are shorter.
    private static let slowFailure: Duration = .seconds(4)

    private struct Outage {
        var hasFailed = false
        /// Of the last request, if it failed slowly.
        var cause: ObjectStoreError?
        var isProbing = false
    }

    package let bucket: DocumentBucket
    private let outage = Mutex(Outage())
    private let report: @Sendable (any Error) -> Void

    /// - Parameter report: receives each damage, and the first error of an outage.
    package init(_ bucket: DocumentBucket, report: @escaping @Sendable (any Error) -> Void) {
        (self.bucket, self.report) = (bucket.retrying(.immediate), report)
    }

    /// Stores content that is in memory. It must not be empty.
    package func put(_ content: Bytes) async throws -> StoredDocument {
        var writer = try DocumentWriter(to: self)
        try await writer.append(content[...])
        return try await writer.finish()
    }

    /// The clear text of a part, which its tag has authenticated.
    package func read(_ document: StoredDocument, part: Int) async throws -> Bytes {
        do {
            // The only reference to the bytes, so that they are decrypted without a copy.
            let sealed = Mutex<Bytes>([])
            try await attempt {
                let bytes: Bytes = try await $0.read(document.object, part: part)
                sealed.withLock { $0 = bytes }
            }
            return try await offload {
                var text: Bytes = sealed.withLock { exchange(&$0, with: []) }
                guard try AESGCM(key: document.key).open(inPlace: &text, counter: UInt32(part))
                else {
                    throw DocumentDamage.altered(object: document.object.name, part: part)
                }
                return text
            }
        } catch let damage as DocumentDamage {
            report(damage)
            throw damage
        }
    }

    func attempt<Value: Sendable>(
        _ request: @escaping @Sendable (DocumentBucket) async throws -> Value
    ) async throws -> Value {
        let isProbe: Bool = try outage.withLock { outage in
            guard let cause = outage.cause else { return false }
            guard !outage.isProbing else { throw cause }
            outage.isProbing = true
            return true
        }
        var failure: ObjectStoreError?
        let start = ContinuousClock.now
        defer {
            let isFirst: Bool = outage.withLock { [failure] outage in
                if isProbe { outage.isProbing = false }
                guard !Task.isCancelled else { return false }
                defer { outage.hasFailed = failure != nil }
                outage.cause = .now - start >= Self.slowFailure ? failure : nil
                return !outage.hasFailed
            }
            if isFirst, let failure { report(failure) }
        }
        do {
            return try await withThrowingTaskGroup(of: Value?.self) { [bucket] group in
                group.addTask { try await request(bucket) }
                group.addTask {
                    try await Task.sleep(for: Self.partTimeMax)
                    return nil
                }
                defer { group.cancelAll() }
                if let value = try await group.next() ?? nil { return value }
                throw ObjectStoreError(
                    "\(bucket.store): no response within \(Self.partTimeMax.components.seconds) seconds"
                )
            }
        } catch let error as ObjectStoreError {
            failure = error
            throw error
        }
    }
}

/// Uploads one document part by part. It holds one part of clear text, and one encrypted part that is being sent.
package struct DocumentWriter: Sendable {
    /// The collector of unneeded objects waits much longer than this, so it never deletes a part of a running upload.
    package static let timeMax: Duration = .seconds(6 * 3_600)
    /// The most that a writer holds, with the HTTP client's copy.
    package static let memoryBytes: Int = 4 * DocumentObject.partBytes

    /// Of the clear text so far.
    package private(set) var count = 0
    private let store: DocumentStore
    private let id: Bytes
    private let key: Bytes
    private let clearHash: BackgroundSHA256
    private let storedHash: BackgroundSHA256
    private let start = ContinuousClock.now
    private var pending: Bytes = []
    private var parts = 0
    private var sending: Task<Void, any Error>?

    package init(to store: DocumentStore) throws {
        self.store = store
        (id, key) = (try Crypto.randomBytes(DocumentObject.idBytes), try Crypto.randomBytes(32))
        (clearHash, storedHash) = (try BackgroundSHA256(), try BackgroundSHA256())
    }

    package mutating func append(_ bytes: ArraySlice<UInt8>) async throws {
        var rest: ArraySlice<UInt8> = bytes
        count += rest.count
        while !rest.isEmpty {
            let taken: Int = min(rest.count, DocumentObject.partClearBytes - pending.count)
            if pending.isEmpty, parts > 0 { pending.reserveCapacity(DocumentObject.partClearBytes) }
            pending += rest.prefix(taken)
            rest = rest.dropFirst(taken)
            if pending.count == DocumentObject.partClearBytes { try await sendPart() }
        }
    }

    /// The document is durable when this returns. Its content must not be empty.
    package mutating func finish() async throws -> StoredDocument {
        if !pending.isEmpty { try await sendPart() }
        try await sending?.value
        guard .now - start <= Self.timeMax else {
            throw ObjectStoreError("the upload took longer than six hours")
        }
        guard
            let object = DocumentObject(
                id: id, bytes: count + parts * DocumentObject.tagBytes,
                sha256: try storedHash.finish())
        else { preconditionFailure("a document of \(count) bytes") }
        return StoredDocument(object: object, key: key, digest: try clearHash.finish())
    }

    /// Deletes the uploaded parts in the background. The collector deletes any that remain.
    package func discard() {
        guard parts > 0 else { return }
        Task.detached { [store, id, sending] in
            _ = await sending?.result
            try? await store.bucket.delete(id)
        }
    }

    private mutating func sendPart() async throws {
        let number: Int = parts
        let sealed: Bytes = try await offload { [text = pending, key, clearHash, storedHash] in
            try clearHash.update(text)
            let sealed: Bytes = try AESGCM(key: key).seal(text, counter: UInt32(number))
            try storedHash.update(sealed)
            return sealed
        }
        pending = []
        try await sending?.value
        parts += 1
        sending = Task.detached { [store, id] in
            try await store.attempt { try await $0.write(sealed, to: id, part: number) }
        }
    }
}

/// Downloads a range of a document part by part, and fetches the next parts while its caller sends one.
package final class DocumentReader: Sendable {
    private static let partsAhead = 2
    /// The most that a reader and its caller hold.
    package static let memoryBytes: Int = (2 * partsAhead + 1) * DocumentObject.partBytes

    private struct State {
        var unrequested: Range<Int>
        var requested: [Task<ArraySlice<UInt8>, any Error>] = []
    }

    private let store: DocumentStore
    private let document: StoredDocument
    private let state: Mutex<State>

    /// - Parameter range: within the clear text; nil for all of it.
    package init(_ document: StoredDocument, range: Range<Int>? = nil, from store: DocumentStore) {
        (self.store, self.document) = (store, document)
        state = Mutex(State(unrequested: range ?? 0..<document.object.clearBytes))
    }

    deinit { state.withLock { for task in $0.requested { task.cancel() } } }

    /// nil at the end.
    package func next() async throws -> ArraySlice<UInt8>? {
        // The first part is requested alone, because it may be the one probe that an outage allows.
        request(upTo: 1)
        guard let task = state.withLock({ $0.requested.isEmpty ? nil : $0.requested.removeFirst() })
        else { return nil }
        let bytes: ArraySlice<UInt8> = try await task.value
        request(upTo: Self.partsAhead)
        return bytes
    }

    private func request(upTo count: Int) {
        state.withLock { state in
            while state.requested.count < count, !state.unrequested.isEmpty {
                let rest: Range<Int> = state.unrequested
                let (part, offset) = rest.lowerBound.quotientAndRemainder(
                    dividingBy: DocumentObject.partClearBytes)
                let length: Int = min(rest.count, DocumentObject.partClearBytes - offset)
                state.unrequested = rest.lowerBound + length..<rest.upperBound
                state.requested.append(
                    Task.detached { [store, document] in
                        try await store.read(document, part: part)[offset..<offset + length]
                    })
            }
        }
    }
}
