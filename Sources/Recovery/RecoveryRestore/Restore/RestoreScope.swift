import AccessModel
import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import StoreAPI

/// The groups that a restore fills, and those that it must leave unavailable.
final class RestoreScope: RestoreSource {
    private let source: any RestoreSource
    let keyspaces: [RestoredKeyspace]
    /// With all their shards, whether restored or not.
    let maps: [ShardMap]
    /// The built-in keyspaces and shards that exist after the restore, but that it does not fill.
    let closed: [KeyspaceID]
    var settings: ClusterSettings?

    var id: String { source.id }
    var cluster: ClusterID? { source.cluster }
    var policy: Policy? { source.policy }

    /// - Parameters:
    ///   - wanted: nil for every group that the source has.
    ///   - dropsEncryption: leaves out the setting `encryption`, under which members without keys would not start.
    init(_ source: any RestoreSource, only wanted: Set<KeyspaceID>? = nil, dropsEncryption: Bool)
        throws(BackupProblem)
    {
        self.source = source
        keyspaces = source.keyspaces.filter { !$0.isClosed && wanted?.contains($0.id) != false }
        guard !keyspaces.isEmpty else {
            throw BackupProblem(
                .missing,
                "the backup was made while \(source.keyspaces.map(\.id.name).joined(separator: ", ")) had not been restored; choose a later time, or the earlier cluster's backups"
            )
        }
        let (filled, wholes) = (Set(keyspaces.map(\.id)), Set(keyspaces.map(\.id.whole)))
        maps = try source.shardMaps().filter { wholes.contains($0.keyspace) }
        var settings = source.settings
        if dropsEncryption { settings?.values[.encryption] = nil }
        let builtIn: [KeyspaceID] = settings == nil ? [] : [.default, .fhir]
        closed = (builtIn + maps.flatMap(\.groups)).filter { !filled.contains($0) }
        let known: [KeyspaceID] = source.keyspaces.map(\.id) + Array(settings?.notRestored ?? [])
        settings?.notRestored = Set(known.map(\.whole)).subtracting(wholes).union(closed)
        self.settings = settings
    }

    func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream {
        try source.rows(of: keyspace, skippingThrough: key)
    }

    func announce(to workspace: Workspace) {
        let missing = settings?.notRestored ?? Set(closed)
        guard !missing.isEmpty else { return }
        workspace.warn(
            "not restored, and unavailable: \(missing.map(\.name).sorted().joined(separator: ", ")). Restore each later with --keyspace, or see `spinectl backup open-empty --help`"
        )
        if let registry = settings?.registry(neededBy: keyspaces.map(\.id.whole)),
            missing.contains(registry)
        {
            workspace.warn(
                "the other FHIR bases cannot look up patients until \(registry), the base of PDS, is restored too"
            )
        }
    }
}

extension ClusterSettings {
    static func clearRestoreRefusal(remedy: String) -> BackupProblem {
        BackupProblem(
            .refused,
            "the backup's cluster was encrypted at rest, and this restore would store its records in clear text; "
                + "\(remedy), or add --allow-unencrypted. Nothing was restored")
    }

    /// - Parameter object: the file or manifest that holds the text.
    package init(archived text: String?, in object: String) throws(BackupProblem) {
        guard let settings = ClusterSettings(parsing: text ?? "") else {
            throw BackupProblem(
                .malformed, object: object, "its settings are invalid, or of a later release")
        }
        self = settings
    }

    /// The base of PDS, if one of the keyspaces is a FHIR base, which may ask it about each patient.
    func registry(neededBy keyspaces: [KeyspaceID]) -> KeyspaceID? {
        keyspaces.contains(where: \.isFHIR) ? KeyspaceID(name: self[.pdsBase]) : nil
    }
}
