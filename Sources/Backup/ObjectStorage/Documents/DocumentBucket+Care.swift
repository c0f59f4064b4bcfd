import Cryptography
import Primitives
import RecordModel

/// Checks of objects, and the marks that keep a cluster from deleting any (docs/operations/document-care.md).
extension DocumentBucket {
    /// An object under `FOLDER/marks/`, whose content means nothing.
    package enum Mark: Hashable, Sendable {
        /// A cluster with this token keeps documents in the folder.
        case cluster(String)
        /// A tool is about to give the cluster versions that need objects which are already here.
        case recovery(String)
    }

    private var marksPrefix: String { "\(folder)/marks/" }

    private func key(of mark: Mark) -> String {
        switch mark {
        case .cluster(let token): "\(marksPrefix)cluster-\(token)"
        case .recovery(let token): "\(marksPrefix)recovery-\(token)"
        }
    }

    package func place(_ mark: Mark) async throws {
        _ = try await store.create(key(of: mark), [0], lock: nil)
    }

    /// No object is deleted for a whole grace period from now. It also proves that the caller can write.
    package func placeRecoveryMark() async throws {
        try await place(.recovery(Hex.encode(try Crypto.randomBytes(16))))
    }

    package func remove(_ mark: Mark) async throws {
        for version in try await store.versions(of: key(of: mark)) {
            try await store.delete(version)
        }
    }

    /// A delete marker hides none.
    package func marks() async throws -> Set<Mark> {
        var marks: Set<Mark> = []
        try await store.list(prefix: marksPrefix, after: nil) {
            (versions: [ObjectVersion]) -> Void in
            let words = versions[0].key.dropFirst(marksPrefix.count).split(separator: "-")
            guard words.count == 2 else { return }
            if words[0] == "cluster" { marks.insert(.cluster(String(words[1]))) }
            if words[0] == "recovery" { marks.insert(.recovery(String(words[1]))) }
        }
        return marks
    }

    /// Passes the id of each object that has any part, in order, until `body` returns false.
    package func forEachID(while body: (Bytes) async throws -> Bool) async throws {
        var last: Bytes = []
        try await store.list(
            prefix: "\(folder)/", after: nil,
            while: { (versions: [ObjectVersion]) -> Bool in
                guard let id = part(at: versions[0].key)?.id, id != last else { return true }
                last = id
                return try await body(id)
            })
    }

    /// nil if the object is intact.
    ///
    /// - Parameter readsContent: false compares only the sizes of its parts.
    package func damage(of object: DocumentObject, readsContent: Bool) async throws
        -> DocumentDamage?
    {
        do {
            if readsContent { try await verify(object) }
            for part in 0..<object.partCount where !readsContent {
                let size: Int? = try await store.size(of: key(of: object.id, part: part))
                // Only a read tells a missing part from a missing bucket or permission.
                if size != object.bytes(ofPart: part) { _ = try await read(object, part: part) }
            }
            return nil
        } catch let damage as DocumentDamage {
            return damage
        }
    }
}
