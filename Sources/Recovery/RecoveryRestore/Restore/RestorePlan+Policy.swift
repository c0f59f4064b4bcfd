import AccessModel
import BackupRepository
import Cryptography
import Primitives
import RecoveryRepository

extension RestorePlan {
    /// The users and roles at the target. If authentication had been turned off by then, as an attacker might do,
    /// they are the last ones before that. nil if none of the plan's manifests has any.
    package func policy(in chain: Chain, identities: [AgeIdentity]) async throws -> Policy? {
        let holders = ([point] + segments).compactMap { entry in
            entry.policy.flatMap { $0.isIncluded ? (entry: entry, summary: $0) : nil }
        }
        let inForce = holders.filter { holder in
            guard let changed = holder.summary.changed, let cutTime else { return true }
            return changed <= cutTime
        }
        // A segment has only its last policy, so authentication may have been on before that was written.
        let chosen = inForce.max { $0.summary.revision < $1.summary.revision } ?? holders.first
        return try await Self.policy(of: chosen?.entry, in: chain, identities)
    }

    /// The users and roles at the archive's end.
    package func lastPolicy(in chain: Chain, identities: [AgeIdentity]) async throws -> Policy? {
        let holders: [Chain.Entry] = chain.entries.filter {
            $0.cluster == point.cluster && $0.policy?.isIncluded == true
        }
        let last: Chain.Entry? = holders.max {
            $0.policy?.revision ?? 0 < $1.policy?.revision ?? 0
        }
        return try await Self.policy(of: last, in: chain, identities)
    }

    private static func policy(of entry: Chain.Entry?, in chain: Chain, _ identities: [AgeIdentity])
        async throws -> Policy?
    {
        guard let entry else { return nil }
        let details = try SealedDetails(
            opening: try await chain.manifest(of: entry), with: identities)
        return try details.policy.map { try Policy(archived: $0, in: entry.key) }
    }
}
