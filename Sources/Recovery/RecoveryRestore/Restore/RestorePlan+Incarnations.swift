import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository

/// A keyspace that is deleted and created again is a new *incarnation* of its name. A backup may have
/// incarnations that use the same revisions.
extension RestorePlan {
    /// The point, and the segments that were cut after it.
    package var manifests: [Chain.Entry] {
        [point] + segments.filter { point.covered < $0.covered }
    }

    /// Every incarnation in `manifests`, including the deleted ones. A sharded one has its last shards.
    package var keyspacesEver: [Chain.Part] {
        var seen: Set<String> = []
        return manifests.flatMap { $0.parts.filter { seen.insert($0.family).inserted } }
            .flatMap(groups(of:))
    }

    /// The plan for the one incarnation of a name that has had a revision.
    ///
    /// - Parameter plan: for the incarnation with this `Chain.Part.identity`.
    static func plan(
        ofOnly keyspace: KeyspaceID, having revision: Revision, in chain: Chain,
        _ plan: (String) async throws -> RestorePlan
    ) async throws -> RestorePlan {
        var identities: [String] = []
        var isSharded = false
        for entry in chain.entries {
            for part in entry.parts {
                if part.name == keyspace.name, !identities.contains(part.identity) {
                    identities.append(part.identity)
                }
                isSharded = isSharded || part.name.hasPrefix(keyspace.name + ".")
            }
        }
        var plans: [RestorePlan] = []
        var failure = BackupProblem(
            .unreachable,
            isSharded
                ? "keyspace \(keyspace) is sharded, and each shard has its own revisions; choose a time instead"
                : "the repository holds no keyspace \(keyspace)")
        for identity in identities {
            do {
                plans.append(try await plan(identity))
            } catch let problem as BackupProblem where problem.kind == .unreachable {
                failure = problem
            }
        }
        guard var only = plans.first else { throw failure }
        guard plans.count == 1 else {
            throw BackupProblem(
                .refused,
                "revision \(revision) of keyspace \(keyspace) is ambiguous, because the keyspace was deleted and created again; choose one of its times instead: "
                    + plans.map { "\($0.time)" }.joined(separator: ", "))
        }
        if identities.count + (isSharded ? 1 : 0) > 1 {
            only.warnings.append(
                "keyspace \(keyspace) was deleted and created again; revision \(revision) is that of \(only.time)"
            )
        }
        return only
    }
}
