import Foundation
import Primitives
import SnapshotArchive

/// The stored form of a segment's groups without changes (docs/formats/repository.md, "Unchanged groups").
///
/// It refers to no other manifest, so each manifest can still be read, checked, copied or pruned by itself.
struct UnchangedGroups: Codable, Hashable, Sendable {
    /// Fewer stay readable, since they take only about 3 KB.
    static let countMin = 8

    private static let bytesMax = ArchiveLimits.keyspacesMax << 10

    private struct Columns: Codable {
        /// The distinct groups, without their names and revisions.
        var templates: [ChainManifest.Keyspace] = []
        /// For every group of the manifest: its template, counted from 1, or 0 for the next of `keyspaces`.
        var order: [Int] = []
        var names: [String] = []
        /// Each minus the one before. A restored base has revisions of 16 digits, which lie close together.
        var revisions: [Int64] = []
    }

    private var uncompressedBytes: Int
    /// `Columns` as JSON in one frame.
    private var zstd: Data

    /// - Parameter groups: all groups of the manifest.
    init(among groups: [ChainManifest.Keyspace]) throws {
        var columns = Columns()
        var numbers: [ChainManifest.Keyspace: Int] = [:]
        var previous: Int64 = 0
        for var group in groups {
            guard group.isUnchanged else {
                columns.order.append(0)
                continue
            }
            columns.names.append(group.name)
            columns.revisions.append(group.revision - previous)
            previous = group.revision
            (group.name, group.afterRevision, group.revision) = ("", 0, 0)
            let number = numbers[group] ?? numbers.count + 1
            if numbers.updateValue(number, forKey: group) == nil { columns.templates.append(group) }
            columns.order.append(number)
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys]
        let json = Bytes(try encoder.encode(columns))
        uncompressedBytes = json.count
        // A tenth smaller than at the default level, and the input is only kilobytes.
        zstd = Data(try Zstandard.compress(json, level: 15))
    }

    /// All groups of the manifest, in order; nil if the columns are invalid. The caller validates each group.
    func merged(with changed: [ChainManifest.Keyspace]) -> [ChainManifest.Keyspace]? {
        guard 1...Self.bytesMax ~= uncompressedBytes,
            case .success(let json) = Zstandard.decompress(
                Bytes(zstd)[...], size: uncompressedBytes),
            let columns = try? JSONDecoder().decode(Columns.self, from: Data(json)),
            columns.order.count <= ArchiveLimits.keyspacesMax,
            columns.templates.allSatisfy(\.isUnchanged)
        else { return nil }
        var (rest, names, steps) = (changed[...], columns.names[...], columns.revisions[...])
        var groups: [ChainManifest.Keyspace] = []
        var revision: Int64 = 0
        for number in columns.order {
            if number == 0, let group = rest.popFirst() {
                groups.append(group)
                continue
            }
            guard number > 0, number <= columns.templates.count, let name = names.popFirst(),
                let step = steps.popFirst()
            else { return nil }
            // An overflow from a valid revision gives a negative one, which is invalid.
            revision &+= step
            var group = columns.templates[number - 1]
            (group.name, group.afterRevision, group.revision) = (name, revision, revision)
            groups.append(group)
        }
        return rest.isEmpty && names.isEmpty && steps.isEmpty ? groups : nil
    }
}

extension ChainManifest.Keyspace {
    /// Such a group has no lists, which a hostile template could make a reader check thousands of times.
    var isUnchanged: Bool {
        afterRevision == revision && packs.isEmpty && skippedRevisions == nil
            && ancestors?.isEmpty != false && documents == nil
    }
}

extension ChainManifest {
    /// As it is signed and stored. `init(decoding:named:)` reverses this.
    func storedForm() throws -> ChainManifest {
        guard kind == .segment, keyspaces.count(where: \.isUnchanged) >= UnchangedGroups.countMin
        else { return self }
        var stored = self
        stored.unchanged = try UnchangedGroups(among: keyspaces)
        stored.keyspaces.removeAll(where: \.isUnchanged)
        return stored
    }
}
