import Cryptography
import OutgoingHTTP
import Primitives
import RecordModel
import Threading

/// A document's object is not as it was written.
package enum DocumentDamage: Error, Equatable, Sendable, CustomStringConvertible {
    case missing(object: String, part: Int)
    /// `part` is nil if only the digest of the whole is wrong.
    case altered(object: String, part: Int?)
    case unreadable(object: String, part: Int, reason: String)

    package var description: String {
        switch self {
        case .missing(let object, let part): "part \(part) of object \(object) is missing"
        case .altered(let object, let part?): "part \(part) of object \(object) has been altered"
        case .altered(let object, nil): "object \(object) has been altered"
        case .unreadable(let object, let part, let reason):
            "part \(part) of object \(object) \(reason)"
        }
    }
}

/// One cluster's folder of the document bucket. It handles only encrypted parts (docs/formats/documents.md).
///
/// Its methods throw `DocumentDamage`, or `ObjectStoreError` if the bucket cannot be used.
package struct DocumentBucket: Sendable {
    package let store: any ObjectStore
    package let folder: String

    package init(store: any ObjectStore, folder: String) {
        (self.store, self.folder) = (store, folder)
    }

    /// Reads the shared AWS files, but contacts nobody.
    ///
    /// - Parameters: the settings `document-bucket` and `document-folder`.
    package init(url: String, folder: String) throws(ObjectStoreError) {
        self.init(
            store: try S3Store(Self.location(url), probeKey: "\(folder)/marks/probe"),
            folder: folder)
    }

    package static func location(_ url: String) throws(ObjectStoreError) -> S3Location {
        guard url.hasPrefix("s3://") else { throw ObjectStoreError("expected s3://BUCKET/PREFIX") }
        return try S3Location(parsing: url)
    }

    package func retrying(_ policy: RetryPolicy) -> DocumentBucket {
        DocumentBucket(store: store.retrying(policy), folder: folder)
    }

    /// `FOLDER/ID.NNNNNN`.
    package func key(of id: Bytes, part: Int) -> String {
        let number = String(part)
        return partsPrefix(of: id)
            + String(repeating: "0", count: max(0, 6 - number.utf8.count)) + number
    }

    func partsPrefix(of id: Bytes) -> String { "\(folder)/\(Hex.encode(id))." }

    /// nil for a key that is not a part in this folder.
    package func part(at key: String) -> (id: Bytes, number: Int)? {
        let fields = key.dropFirst(folder.count + 1).split(separator: ".")
        guard fields.count == 2, let id = Hex.decode(String(fields[0])),
            id.count == DocumentObject.idBytes, let number = Int(fields[1]), number >= 0,
            key == self.key(of: id, part: number)
        else { return nil }
        return (id, number)
    }

    /// The stored bytes of a part. Only their number is checked.
    package func read(_ object: DocumentObject, part: Int) async throws -> Bytes {
        let size: Int = object.bytes(ofPart: part)
        switch try await store.read(key(of: object.id, part: part), version: nil, limit: size) {
        case .bytes(let bytes) where bytes.count == size: return bytes
        case .missing: throw DocumentDamage.missing(object: object.name, part: part)
        case .unreadable(let reason):
            throw DocumentDamage.unreadable(object: object.name, part: part, reason: reason)
        case .bytes, .tooLarge: throw DocumentDamage.altered(object: object.name, part: part)
        }
    }

    /// Passes each stored part to `body`, and then checks the digest of them all.
    package func verify(
        _ object: DocumentObject, _ body: (Bytes) async throws -> Void = { _ in }
    ) async throws {
        let hash = try BackgroundSHA256()
        for part in 0..<object.partCount {
            let bytes: Bytes = try await read(object, part: part)
            try await offload(isBackground: true) { try hash.update(bytes) }
            try await body(bytes)
        }
        guard try hash.finish() == object.sha256 else {
            throw DocumentDamage.altered(object: object.name, part: nil)
        }
    }

    /// Durable when it returns.
    ///
    /// - Parameter replacing: for a repair. Otherwise an existing part is left alone: an id is random, so an earlier
    ///   attempt has written it.
    package func write(_ bytes: Bytes, to id: Bytes, part: Int, replacing: Bool = false)
        async throws
    {
        let key: String = key(of: id, part: part)
        guard try await !store.create(key, bytes, lock: nil), replacing else { return }
        for version in try await store.versions(of: key) { try await store.delete(version) }
        guard try await store.create(key, bytes, lock: nil) else {
            throw ObjectStoreError("\(store): another writer is replacing \(key)")
        }
    }

    /// Removes every version of every part, also of an unfinished upload.
    package func delete(_ id: Bytes) async throws {
        try await store.list(prefix: partsPrefix(of: id), after: nil) {
            (versions: [ObjectVersion]) -> Void in
            for version in versions { try await store.delete(version) }
        }
    }
}

/// A running digest that moves between threads. Its owner awaits each use before the next.
package final class BackgroundSHA256: @unchecked Sendable {
    private let hash: RunningSHA256

    package init() throws { hash = try RunningSHA256() }

    package func update(_ bytes: Bytes) throws { try hash.update(bytes) }
    package func finish() throws -> Bytes { try hash.finish() }
}
