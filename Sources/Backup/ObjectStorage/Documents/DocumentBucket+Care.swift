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
        /// A cluster is deleting objects, or was interrupted while it did.
        case deletion(String)

        package var isDeletion: Bool { if case .deletion = self { true } else { false } }
    }

    /// For deleting one part, from before the last look at the marks.
    private static let deletionTimeMax: Duration = .seconds(60)
    /// So long after the marks have changed, no deletion that began before can still take effect.
    package static let deletionWait: Duration = deletionTimeMax * 2

    private var marksPrefix: String { "\(folder)/marks/" }

    private func key(of mark: Mark) -> String {
        switch mark {
        case .cluster(let token): "\(marksPrefix)cluster-\(token)"
        case .recovery(let token): "\(marksPrefix)recovery-\(token)"
        case .deletion(let token): "\(marksPrefix)deletion-\(token)"
        }
    }

    package func place(_ mark: Mark) async throws {
        _ = try await store.create(key(of: mark), [0], lock: nil)
    }

    /// Once it returns, no object is deleted for a whole grace period. It also proves that the caller can write.
    ///
    /// A recovery and a collector each place their mark before they look for the other's, so at least one sees the other.
    /// The collector then stops, and the recovery waits for that.
    package func placeRecoveryMark(waitingAtMost wait: Duration = deletionWait) async throws {
        try await place(.recovery(Hex.encode(try Crypto.randomBytes(16))))
        let deadline: ContinuousClock.Instant = .now + wait
        while try await marks().contains(where: \.isDeletion), .now < deadline {
            try await Task.sleep(for: .milliseconds(500))
        }
    }

    /// Like `delete`, but looks at the marks before each part.
    ///
    /// - Returns: false if they have changed.
    package func delete(_ id: Bytes, whileMarksAre expected: Set<Mark>) async throws -> Bool {
        var isAllowed = true
        try await store.list(
            prefix: partsPrefix(of: id), after: nil,
            while: { (versions: [ObjectVersion]) -> Bool in
                isAllowed = try await delete(versions, ifMarksAre: expected)
                return isAllowed
            })
        return isAllowed
    }

    private func delete(_ versions: [ObjectVersion], ifMarksAre expected: Set<Mark>) async throws
        -> Bool
    {
        let deadline: ContinuousClock.Instant = .now + Self.deletionTimeMax
        let late = ObjectStoreError(
            "\(store): a deletion took over \(Self.deletionTimeMax.components.seconds) seconds")
        return try await withThrowingTaskGroup(of: Bool.self) { group in
            group.addTask {
                guard try await marks() == expected else { return false }
                for version in versions {
                    guard .now < deadline else { throw late }
                    try await store.delete(version)
                }
                return true
            }
            group.addTask {
                try await Task.sleep(until: deadline, clock: .continuous)
                throw late
            }
            defer { group.cancelAll() }
            return try await group.next() ?? false
        }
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
            if words[0] == "deletion" { marks.insert(.deletion(String(words[1]))) }
        }
        return marks
    }

    /// Passes the id of each object that has any part, in order, until `body` returns false.
    package func forEachID(
        startingWith first: ClosedRange<UInt8> = 0...255, while body: (Bytes) async throws -> Bool
    ) async throws {
        var last: Bytes = []
        try await store.list(
            prefix: "\(folder)/", after: "\(folder)/\(Hex.encode([first.lowerBound]))",
            while: { (versions: [ObjectVersion]) -> Bool in
                guard let id = part(at: versions[0].key)?.id, id != last else { return true }
                guard first.contains(id[0]) else { return false }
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
