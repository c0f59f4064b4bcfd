import Glibc
import ObjectStorage
import Primitives
import SnapshotArchive
import Threading

/// Objects as files. There are no versions or locks, and an object's timestamp is its modification time.
package struct DirectoryStore: ObjectStore {
    private let path: String
    private let mustBePrepared: Bool

    /// - Parameter mustBePrepared: fail unless the directory has `manifests`, so that the mount point of an absent
    ///   volume is an error instead of a second repository on the local disk.
    package init(path: String, mustBePrepared: Bool = false) {
        self.path = path
        self.mustBePrepared = mustBePrepared
    }

    package var description: String { path }
    package var hasVersions: Bool { false }

    /// Creates the directory if necessary. Refuses one that holds anything but a repository.
    package func prepare() async throws {
        try await files {
            let names = try ArchiveDirectory.create(at: path).names()
            guard
                names.contains("manifests")
                    || names.allSatisfy({
                        $0 == "packs" || $0 == "documents" || StrayFiles.isHarmless($0)
                    })
            else {
                throw ObjectStoreError(
                    "\(path) is not a backup repository and is not empty; use a new or empty directory"
                )
            }
            _ = try ArchiveDirectory.create(at: "\(path)/manifests")
        }
    }

    /// Creates and removes a file in each folder of the chain.
    func checkWritable() async throws {
        for folder in [ChainManifest.prefix, Pack.prefix] {
            // Listings leave out names with this prefix.
            let key = "\(folder).partial-check-\(UInt64.random(in: 0 ... .max))"
            _ = try await create(key, [0], lock: nil)
            try await remove(key)
        }
    }

    private func files<Value: Sendable>(_ work: @escaping @Sendable () throws -> Value) async throws
        -> Value
    {
        do {
            return try await offload(work)
        } catch let error as ArchiveError {
            throw ObjectStoreError(error.description)
        }
    }

    private static func split(_ key: String) -> (folder: String, name: String) {
        let folder = key[..<(key.lastIndex(of: "/") ?? key.endIndex)]
        return (String(folder), String(key.dropFirst(folder.count + 1)))
    }

    /// nil if nothing has been stored in it yet.
    private func open(_ folder: String) throws -> ArchiveDirectory? {
        let root = try ArchiveDirectory.open(at: path)
        if mustBePrepared, try root.attributes(of: "manifests") == nil {
            throw ObjectStoreError(
                "\(path) no longer holds the backup repository; mount its volume on every member, or, if the "
                    + "repository is lost, run `spinectl backup disable` and `backup enable` to start a new one"
            )
        }
        do throws(ArchiveError) {
            return try root.open(subdirectory: folder)
        } catch {
            guard error.isMissingFile else { throw error }
            return nil
        }
    }

    private func create(folder: String) throws -> ArchiveDirectory {
        if folder.contains("/") { _ = try create(folder: Self.split(folder).folder) }
        return try ArchiveDirectory.create(at: "\(path)/\(folder)")
    }

    package func create(_ key: String, _ bytes: Bytes, lock: ObjectLock?) async throws -> Bool {
        let (folder, name) = Self.split(key)
        return try await files {
            let directory = try open(folder) ?? create(folder: folder)
            do throws(ArchiveError) {
                try directory.create(
                    object: name, bytes,
                    attempt: "-" + String(UInt64.random(in: 0 ... .max), radix: 16))
                return true
            } catch {
                guard case .file(_, _, EEXIST) = error else { throw error }
                return false
            }
        }
    }

    package func list(
        prefix: String, after: String?, _ body: ([ObjectVersion]) async throws -> Void
    ) async throws {
        let (folder, start) = Self.split(prefix)
        let first = after.map { Self.split($0).name } ?? ""
        guard let directory = try await files({ try open(folder) }) else { return }
        let names = try await files {
            try directory.names {
                $0.hasPrefix(start) && $0 > first && !$0.hasPrefix(".partial-")
            }
        }
        guard prefix != DocumentCopies.prefix else {
            for name in names where name.count == 3 && name.allSatisfy(\.isHexDigit) {
                try await list(prefix: "\(prefix)\(name)/", after: nil, body)
            }
            return
        }
        for offset in stride(from: 0, to: names.count, by: 1_000) {
            let page = try await files {
                try names[offset...].prefix(1_000).compactMap { name in
                    try directory.attributes(of: name).map {
                        ObjectVersion(
                            key: "\(folder)/\(name)", id: nil, stored: $0.modified, bytes: $0.bytes,
                            isDeleteMarker: false)
                    }
                }
            }
            for version in page { try await body([version]) }
        }
    }

    package func versions(of key: String) async throws -> [ObjectVersion] {
        let (folder, name) = Self.split(key)
        guard let found = try await files({ try open(folder)?.attributes(of: name) }) else {
            return []
        }
        return [
            ObjectVersion(
                key: key, id: nil, stored: found.modified, bytes: found.bytes, isDeleteMarker: false
            )
        ]
    }

    package func read(_ key: String, version: String?, limit: Int) async throws -> ObjectContent {
        let (folder, name) = Self.split(key)
        return try await files {
            guard let directory = try open(folder) else { return .missing }
            do throws(ArchiveError) {
                return .bytes(try directory.read(object: name, limit: limit))
            } catch {
                if case .tooLarge = error { return .tooLarge }
                if case .notRegularFile = error { return .missing }
                guard error.isMissingFile else { throw error }
                return .missing
            }
        }
    }

    package func size(of key: String) async throws -> Int? {
        let (folder, name) = Self.split(key)
        return try await files { try open(folder)?.attributes(of: name)?.bytes }
    }

    package func supportsLocks() -> Bool { false }
    package func lock(of version: ObjectVersion) -> ObjectLock? { nil }
    package func hasLegalHold(_ version: ObjectVersion) -> Bool? { false }

    package func delete(_ version: ObjectVersion) async throws { try await remove(version.key) }

    private func remove(_ key: String) async throws {
        let (folder, name) = Self.split(key)
        try await files { try open(folder)?.remove(name) }
    }
}
