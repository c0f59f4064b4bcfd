import Primitives
import RecordModel

/// Decides which member uploads each group of a recovery point (docs/decisions/0044-replicas-upload-backups.md).
/// A member uploads one group at a time, so a faster member takes more.
package struct PointPlanner<Part: Sendable>: Sendable {
    package struct Upload: Hashable, Sendable {
        /// Unique within this planner.
        package var number: Int
        /// Its only holder is the member that is to upload it.
        package var group: ArchiveGroup
    }

    private struct Job: Sendable {
        var group: ArchiveGroup
        var running: Upload?
        var part: Part?
        /// The members whose attempts have failed, the latest last.
        var failures: [NodeID] = []
        var reason = ""
        var notBefore = Duration.zero
    }

    private let retryDelay: Duration
    private var jobs: [Job]
    private var bytes: [NodeID: Int] = [:]
    private var nextNumber = 0

    /// - Parameter retryDelay: after every holder of a group has failed once.
    package init(_ groups: [ArchiveGroup], retryDelay: Duration) {
        jobs = groups.map { Job(group: $0) }
        self.retryDelay = retryDelay
    }

    /// The numbers of the uploads whose results are still wanted.
    package var running: Set<Int> { Set(jobs.compactMap(\.running?.number)) }

    package func hasPart(of group: ArchiveGroup) -> Bool {
        jobs.contains { $0.group.id == group.id && $0.part != nil }
    }

    /// Follows moves, splits and merges. The archive has the keyspaces that were created since the point began.
    ///
    /// - Returns: false if a keyspace has been deleted before it was uploaded. The point must then begin again.
    package mutating func observed(_ groups: [ArchiveGroup]) -> Bool {
        let live = Dictionary(groups.map { ($0.identity, $0) }) { first, _ in first }
        while let lost = jobs.first(where: { $0.part == nil && live[$0.group.identity] == nil }) {
            guard let shardOf = lost.group.map?.identity,
                case let shards = groups.filter({ $0.map?.identity == shardOf }), !shards.isEmpty
            else { return false }
            let old = jobs.filter { $0.group.map?.identity == shardOf }
            jobs.removeAll { $0.group.map?.identity == shardOf }
            for shard in shards {
                var job = old.first { $0.group.identity == shard.identity } ?? Job(group: shard)
                job.group = shard
                jobs.append(job)
            }
        }
        for index in jobs.indices {
            guard let group = live[jobs[index].group.identity] else { continue }
            (jobs[index].group.holders, jobs[index].group.unreachable) = (
                group.holders, group.unreachable
            )
        }
        return true
    }

    /// - Parameter stalled: groups that deliver no changes either. They are not tried, so that no back-off builds up.
    package mutating func nextUploads(at now: Duration, stalled: Set<KeyspaceID>) -> [Upload] {
        var busy = Set(jobs.flatMap { $0.running?.group.holders ?? [] })
        var uploads: [Upload] = []
        for (index, job) in jobs.enumerated()
        where job.part == nil && job.running == nil && job.notBefore <= now
            && !stalled.contains(job.group.id)
        {
            let tries = job.group.candidates.map { member in job.failures.count { $0 == member } }
            let members = zip(job.group.candidates, tries).filter { $1 == tries.min() }.map(\.0)
            guard
                let member = members.filter({ !busy.contains($0) })
                    .min(by: { (bytes[$0] ?? 0, $0) < (bytes[$1] ?? 0, $1) })
            else { continue }
            busy.insert(member)
            nextNumber += 1
            var upload = Upload(number: nextNumber, group: job.group)
            upload.group.holders = [member]
            jobs[index].running = upload
            uploads.append(upload)
        }
        return uploads
    }

    package mutating func delivered(_ part: Part, bytes count: Int, for upload: Upload) {
        guard let index = jobs.firstIndex(where: { $0.running == upload }) else { return }
        (jobs[index].running, jobs[index].part) = (nil, part)
        bytes[upload.group.holders[0], default: 0] += count
    }

    /// Each attempt may leave locked packs behind, so attempts become rare: up to an hour apart.
    package mutating func failed(_ upload: Upload, because reason: String, at now: Duration) {
        guard let index = jobs.firstIndex(where: { $0.running == upload }) else { return }
        (jobs[index].running, jobs[index].reason) = (nil, reason)
        jobs[index].failures += upload.group.holders
        let extra = jobs[index].failures.count - jobs[index].group.candidates.count
        guard extra >= 0 else { return }
        jobs[index].notBefore =
            now + Backoff(from: retryDelay, to: .seconds(3_600)).pause(afterFailures: extra + 1)
    }

    /// Why a group that no holder could upload has failed last.
    package var failure: String? {
        jobs.first { $0.part == nil && $0.failures.count >= max($0.group.candidates.count, 1) }?
            .reason
    }

    /// nil until every group has been uploaded.
    package var parts: [(group: ArchiveGroup, part: Part)]? {
        let done = jobs.compactMap { job in job.part.map { (job.group, $0) } }
        return done.count == jobs.count ? done : nil
    }
}
