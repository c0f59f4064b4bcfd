import BackupRepository
import Foundation
import ObjectStorage
import Primitives
import SnapshotArchive

/// Keeps the backups of a period from being pruned (docs/formats/repository.md, "Pins").
///
/// It is not signed: it only withholds a deletion, and must work when the cluster and its key are gone.
package struct Pin: Codable, Hashable, Sendable, CustomStringConvertible {
    private static let prefix = "pins/"
    private static let suffix = ".json"
    private static let reasonBytesMax = 1_000

    package private(set) var name: String
    /// nil for the oldest backup.
    package private(set) var from: UTCTime?
    /// nil includes the backups that are yet to be made.
    package private(set) var to: UTCTime?
    package private(set) var reason: String

    package init(name: String, from: UTCTime? = nil, to: UTCTime? = nil, reason: String = "")
        throws(BackupProblem)
    {
        guard 1...100 ~= name.utf8.count, name.first != ".",
            name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "._-".contains($0)) })
        else {
            throw BackupProblem(
                .refused,
                "a pin's name has 1 to 100 letters, digits, '.', '_' and '-', and does not start with '.'"
            )
        }
        if let from, let to, from > to { throw BackupProblem(.refused, "--from is after --to") }
        guard reason.utf8.count <= Self.reasonBytesMax else {
            throw BackupProblem(.refused, "a pin's reason has \(Self.reasonBytesMax) bytes at most")
        }
        (self.name, self.from, self.to, self.reason) = (name, from, to, reason)
    }

    /// A file that is not a valid pin keeps everything, since its period is unknown.
    package init(named name: String, file: Bytes) {
        (self.name, reason) = (name, "the pin is damaged")
        guard let read = try? JSONDecoder().decode(Pin.self, from: Data(file)),
            let valid = try? Pin(name: name, from: read.from, to: read.to, reason: read.reason)
        else { return }
        self = valid
    }

    package var description: String {
        printable(
            "pin \(name) keeps the backups from \(from?.description ?? "the start") "
                + (to.map { "to \($0)" } ?? "on") + (reason.isEmpty ? "" : ": \(reason)"))
    }

    /// Every version counts, so that only the right to delete versions can lift a pin.
    package static func all(in store: any ObjectStore) async throws -> [Pin] {
        var pins: [Pin] = []
        for (name, version) in try await objects(in: store) where !version.isDeleteMarker {
            let content = try await store.read(version.key, version: version.id, limit: 16 << 10)
            let file: Bytes = if case .bytes(let file) = content { file } else { [] }
            pins.append(Pin(named: name, file: file))
        }
        return pins
    }

    /// The role that writes a copy cannot pin it.
    package static func warnOfUncopied(in source: any ObjectStore, _ workspace: Workspace) async {
        do {
            for pin in try await all(in: source) {
                workspace.warn("\(pin); pins are not copied, so pin the copy too")
            }
        } catch {
            workspace.warn(
                "cannot tell whether the source has pins, which are not copied: \(error)")
        }
    }

    /// Does nothing if the repository has a pin with this name and period.
    package func place(in store: any ObjectStore) async throws {
        guard try await !StoredManifest.list(limit: 1, in: store).isEmpty else {
            throw BackupProblem(.missing, "\(store) is not a repository: it has no manifest")
        }
        let key = Self.prefix + name + Self.suffix
        do {
            if try await store.versions(of: key).originalFirst.isEmpty,
                try await store.create(key, Bytes(try JSONEncoder().encode(self)), lock: nil)
            {
                return
            }
        } catch let error as ObjectStoreError {
            throw BackupProblem(
                .refused,
                "cannot pin the backups: \(error); it needs permission to write under \(Self.prefix), as Cluster/iam/recovery.json gives"
            )
        }
        guard
            try await Self.all(in: store).contains(where: {
                ($0.name, $0.from) == (name, from) && $0.to == to
            })
        else {
            throw BackupProblem(
                .refused, "pin \(name) exists with another period; choose another name")
        }
    }

    /// - Returns: false if there is no such pin.
    package static func remove(named name: String, from store: any ObjectStore) async throws -> Bool
    {
        let found = try await objects(in: store).filter { $0.name == name }
        do {
            for (_, version) in found { try await store.delete(version) }
        } catch let error as ObjectStoreError {
            throw BackupProblem(
                .refused, "cannot remove pin \(name): \(error); use the role that prunes")
        }
        return !found.isEmpty
    }

    private static func objects(in store: any ObjectStore) async throws -> [(
        name: String, version: ObjectVersion
    )] {
        var found: [(name: String, version: ObjectVersion)] = []
        try await store.list(prefix: prefix, after: nil) { versions in
            for version in versions where version.key.hasSuffix(suffix) {
                found.append(
                    (String(version.key.dropFirst(prefix.count).dropLast(suffix.count)), version))
            }
        }
        return found
    }
}
