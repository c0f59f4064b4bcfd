import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import StoreAPI
import WireProtocol

/// The settings of an online restore, and the groups that it leaves out or that an earlier one has left out.
extension OnlineRestore {
    /// The source's groups that an earlier restore into this cluster has left out; nil if this is the first restore.
    func lateGroups(in cluster: InterruptedRestore?) async throws -> Set<KeyspaceID>? {
        guard let cluster, cluster.serves(otherThan: id) else { return nil }
        let listed = try await client.clusterSettings().notRestored
        let late = source.keyspaces.filter { keyspace in
            guard !keyspace.isClosed else { return false }
            guard let part = cluster.parts.first(where: { $0.name == keyspace.id.name }) else {
                return listed.contains(keyspace.id.whole.name)
            }
            // A shard's number names the same keys only within one keyspace.
            if let map = keyspace.metadata.shardMap, map.incarnation != part.incarnation {
                return false
            }
            let isListed = listed.contains(part.name) || listed.contains(part.keyspace)
            return part.isLeftOut || part.state.restoreID == id
                || isListed && part.state.isUnfinished
        }.map(\.id)
        guard !late.isEmpty else { return nil }
        let others = source.keyspaces.map(\.id).filter { !late.contains($0) }
        if !others.isEmpty {
            workspace.warn(
                "only what an earlier restore left out is restored; unchanged: \(others.map(\.name).joined(separator: ", "))"
            )
        }
        return Set(late)
    }

    /// Only a group that has never been written can be closed.
    func close(_ groups: [KeyspaceID]) async throws {
        for group in groups {
            let state = try await client.restoreState(keyspace: group.name)
            guard ["", RestoreProgress.awaitedID].contains(state.restoreID) else { continue }
            try await client.leaveUnrestored(group.name)
        }
    }

    /// Whether an encrypted cluster's records will be stored in clear text. Throws unless that is allowed.
    func dropsEncryption() async throws -> Bool {
        guard (renamed?.originalSettings ?? source.settings)?.isEncrypted == true,
            try await !client.isEncrypted()
        else { return false }
        guard allowsUnencrypted else {
            throw ClusterSettings.clearRestoreRefusal(
                remedy: "start every member with --encryption-key-file")
        }
        return true
    }

    /// For a restore into a cluster that is in use, and keeps its own settings.
    func compare(_ settings: ClusterSettings) async throws {
        let bases: [RestoredKeyspace] = source.keyspaces.filter(\.id.isFHIR)
        guard !bases.isEmpty else { return }
        let own: ClusterSettings = try await client.settingsInForce()
        guard
            own[.timeZone] == settings[.timeZone] || allowsOtherTimeZone
                || bases.allSatisfy({ $0.rowCount == 0 })
        else {
            throw SpineError(
                code: .refused,
                message:
                    "the backup's dates are in the time zone \(settings[.timeZone]), and this cluster has \(own[.timeZone]), so searches by date would find other records; restore into a new cluster, or give --allow-other-time-zone; nothing was done"
            )
        }
        for name in ClusterSettings.Name.allCases where name == .baseURL || !name.hasFlag {
            guard let value = settings.values[name], value != own[name] else { continue }
            workspace.warn(
                "the backup has \(name.rawValue) \(name.abbreviating(value)), and this cluster keeps \(name.abbreviating(own[name]).debugDescription)"
            )
        }
    }

    func restore(_ archived: ClusterSettings) async throws {
        var settings: ClusterSettings = archived
        // The path is on this site's machines, and was tried when it was set.
        let path: String = try await client.settingsInForce()[.epsRevocationLists]
        if !path.isEmpty, path != settings[.epsRevocationLists] {
            settings.values[.epsRevocationLists] = path
            workspace.note(
                "this cluster keeps its eps-revocation-lists, \(path); the backup has \(archived[.epsRevocationLists].debugDescription)"
            )
        }
        let response = try await client.restoreClusterSettings(settings.text)
        for name in ClusterSettings.Name.allCases where settings.values[name] != nil {
            let found = response.settings.first { $0.name == name.rawValue }
            let members = (found?.disagreements ?? []).map(\.member).joined(separator: ", ")
            guard !members.isEmpty else { continue }
            workspace.warn(
                "the backup has \(name.rawValue) \(settings[name]), but --\(name.rawValue) overrides that on \(members)"
            )
        }
    }
}

extension SpineClient {
    /// With the values that most members use. A member whose flag names another time zone would index every record again.
    func settingsInForce() async throws -> ClusterSettings {
        var settings = ClusterSettings()
        for setting in try await clusterSettings().settings {
            guard let name = ClusterSettings.Name(rawValue: setting.name) else { continue }
            settings.values[name] = setting.value
            guard !setting.disagreements.isEmpty else { continue }
            let members = try await members().count
            var counts: [String: Int] = [:]
            for each in setting.disagreements { counts[each.value, default: 0] += 1 }
            for (used, count) in counts where 2 * count > members { settings.values[name] = used }
        }
        return settings
    }

    /// Whether every member has an encryption key.
    package func isEncrypted() async throws -> Bool {
        // A new cluster stores its settings a moment after it starts to serve.
        let deadline: ContinuousClock.Instant = .now + .seconds(5)
        while true {
            let found = try await clusterSettings()
            if found.settings.contains(where: \.stored) || .now >= deadline {
                return found.settings.contains {
                    $0.name == ClusterSettings.Name.encryption.rawValue && $0.value == "on"
                        && $0.disagreements.isEmpty
                }
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// Closes an empty group, or drops the rows of its unfinished restore and keeps it closed.
    func leaveUnrestored(_ group: String) async throws(SpineError) {
        _ = try await beginRestore(
            keyspace: group, restoreID: RestoreProgress.notRestoredID,
            revision: UInt64(Revision.initial.rawValue),
            compactRevision: 0, keepsOtherRestore: false)
    }
}
