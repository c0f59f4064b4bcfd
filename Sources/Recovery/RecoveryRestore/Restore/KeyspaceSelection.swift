import AccessModel
import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import StoreAPI

/// Keyspaces that an option of a restore names, each with all its shards.
package struct KeyspaceSelection: Sendable {
    /// In the order given.
    package let keyspaces: [KeyspaceID]
    private let option: String
    /// Warn of the keyspaces that are left out.
    package var namesOthers = true

    /// - Parameter text: names with commas between them.
    package init(parsing text: String, of option: String) throws(BackupProblem) {
        var keyspaces: [KeyspaceID] = []
        for word in text.split(separator: ",", omittingEmptySubsequences: false) {
            let name = String(word.drop { $0 == " " }.reversed().drop { $0 == " " }.reversed())
            guard let id = KeyspaceID(name: name), id != .system else {
                throw BackupProblem(
                    .refused,
                    """
                    \(option) takes default, fhir or names of created keyspaces, with commas \
                    between them; \(name.debugDescription) is not such a name
                    """
                )
            }
            if !keyspaces.contains(id) { keyspaces.append(id) }
        }
        (self.keyspaces, self.option) = (keyspaces, option)
    }

    func includes(_ name: String) -> Bool { keyspaces.contains { $0.name == name } }

    /// - Parameter present: the keyspaces and shards of the backup.
    /// - Returns: the names of the keyspaces that are not selected.
    @discardableResult
    package func check(among present: [String]) throws(BackupProblem) -> [String] {
        let names = Set(present.map { String($0.prefix { $0 != "." }) }).sorted()
        if let missing = keyspaces.first(where: { !names.contains($0.name) }) {
            throw BackupProblem(
                .missing,
                "\(option): the restore has no keyspace \(missing) at that time, only \(names.joined(separator: ", ")); nothing was done"
            )
        }
        return names.filter { !includes($0) }
    }

    func warn(of leftOut: [String], _ workspace: Workspace) {
        guard namesOthers, !leftOut.isEmpty else { return }
        workspace.warn("\(option) leaves out \(leftOut.joined(separator: ", "))")
    }

    /// Tells this restore from one of other keyspaces of the same backup.
    func restoreID(of backup: String) throws -> String {
        Hex.encode(
            try Crypto.sha256(
                ([backup] + keyspaces.map(\.name).sorted()).joined(separator: "\n").utf8))
    }
}

/// Some keyspaces of a clear-text point.
package final class SelectedSource: RestoreSource {
    private let source: any RestoreSource
    package let id: String
    package let keyspaces: [RestoredKeyspace]
    package var cluster: ClusterID? { source.cluster }
    package var policy: Policy? { source.policy }
    package var settings: ClusterSettings? {
        var settings = source.settings
        settings?.notRestored.formUnion(
            Set(source.keyspaces.map(\.id)).subtracting(keyspaces.map(\.id)))
        return settings
    }

    package init(_ source: any RestoreSource, _ selection: KeyspaceSelection, workspace: Workspace)
        throws
    {
        selection.warn(of: try selection.check(among: source.keyspaces.map(\.id.name)), workspace)
        self.source = source
        id = try selection.restoreID(of: source.id)
        keyspaces = source.keyspaces.filter { selection.keyspaces.contains($0.id.whole) }
    }

    package func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    {
        try source.rows(of: keyspace, skippingThrough: key)
    }
}
