import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import StoreAPI

extension RestorePlan {
    /// The settings at the plan's time. Empty if the backup states none.
    package func settings(in chain: Chain) async throws -> ClusterSettings {
        try settings(of: try await chain.manifest(of: division.last), in: chain)
    }

    func settings(of last: ChainManifest, in chain: Chain) throws(BackupProblem) -> ClusterSettings
    {
        var settings = try ClusterSettings(
            archived: last.settings, in: ChainManifest.key(last.sequence))
        let unarchived = unarchived
        let waiting = (segments.last?.parts ?? []).filter { unarchived.contains($0.family) }.map(
            \.name)
        settings.leaveOut(unreached(in: chain) + waiting)
        return settings
    }
}

extension ClusterSettings {
    mutating func leaveOut(_ names: [String]) {
        notRestored.formUnion(names.compactMap { KeyspaceID(nameOrShard: $0) })
    }
}
