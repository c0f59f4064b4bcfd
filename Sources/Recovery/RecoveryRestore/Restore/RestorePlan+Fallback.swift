import BackupRepository
import Primitives
import RecoveryRepository

extension RestorePlan {
    /// The packs of a larger point are checked only by size, since hashing would read them twice.
    private static let hashedBytesMax = 256 << 20

    /// The plan from the newest point whose packs are all there, if it reaches the same moment. Otherwise the first
    /// plan, which fails only if the damaged pack is read.
    ///
    /// The choice depends only on the repository, so all the runs of a restore on many members make the same one.
    package static func avoidingDamage(in chain: Chain, _ make: (Chain) async throws -> RestorePlan)
        async throws -> RestorePlan
    {
        let first = try await make(chain)
        guard chain.entries.contains(where: { $0.kind == .segment }),
            chain.ranges != nil || chain.entries.count(where: { $0.kind == .point }) > 1
        else { return first }
        var (plan, rest, skipped) = (first, chain, [String]())
        while let (point, problem) = try await plan.damagedPoint(in: chain) {
            skipped.append("point \(point) is damaged (\(problem))")
            rest = try await rest.widened().omitting(manifests: [point])
            do { plan = try await make(rest) } catch is BackupProblem { return first }
            guard plan.time >= first.time else { return first }
        }
        let used = plan.point.sequence
        plan.warnings += skipped.map { "\($0); point \(used) and the archive are used instead" }
        return plan
    }

    private func damagedPoint(in chain: Chain) async throws -> (UInt64, BackupProblem)? {
        for entry in [fullPoint, point].compactMap(\.self) {
            let isHashed = entry.bytes <= Self.hashedBytesMax
            var checks = Prefetcher(
                try await chain.manifest(of: entry).rowPacks, countMax: 32,
                bytes: { isHashed ? $0.bytes : 0 }
            ) { pack -> Void in
                guard isHashed else { return try await pack.checkPresence(in: chain.store) }
                _ = try await pack.fetch(from: chain.store)
            }
            do {
                while try await checks.next() != nil {}
            } catch let problem as BackupProblem {
                return (entry.sequence, problem)
            }
        }
        return nil
    }
}
