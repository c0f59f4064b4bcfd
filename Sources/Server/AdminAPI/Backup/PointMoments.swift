import BackupRepository
import Primitives
import RecordModel
import Synchronization
import Transfers

/// The moments of one recovery point's sharded keyspaces. Each is picked when the first of its shards is read.
final class PointMoments: Sendable {
    private let archive: ArchiveClient
    /// The number of its holds; nil if the archive's hold keeps the history.
    private let number: UInt32?
    private let choices = Mutex<[String: Task<PointMoment?, any Error>]>([:])
    private let holds = Mutex<[KeyspaceID: (group: ArchiveGroup, revision: Revision)]>([:])

    init(_ archive: ArchiveClient, holdsHistory: Bool) {
        (self.archive, number) = (archive, holdsHistory ? .random(in: 1 ... .max) : nil)
    }

    func hasBegun(_ group: ArchiveGroup) -> Bool {
        choices.withLock { $0[group.map?.identity ?? ""] != nil }
    }

    /// After a failure, the next call tries again.
    func moment(of group: ArchiveGroup) async throws -> PointMoment? {
        guard let family = archive.mapForMoment(of: group)?.identity else { return nil }
        return try await choices.withLock { choices in
            let choice = choices[family] ?? TaskScope.spawn { try await self.choose(family) }
            choices[family] = choice
            return choice
        }.value
    }

    private func choose(_ family: String) async throws -> PointMoment? {
        do {
            return try await archive.pointMoment(of: family) { [self] group, revision in
                holds.withLock { $0[group.id] = (group, revision) }
                await hold(group, seconds: PointHold.seconds)
            }
        } catch {
            choices.withLock { $0[family] = nil }
            throw error
        }
    }

    /// Renews the holds until the task is cancelled, and then releases them.
    func keepHolds() async {
        var seconds = PointHold.seconds
        while seconds > 0 {
            do { try await Task.sleep(for: .seconds(seconds / 4)) } catch { seconds = 0 }
            _ = await holds.withLock { $0.values.map(\.group) }.concurrentMap { [seconds] in
                await self.hold($0, seconds: seconds)
            }
        }
    }

    /// A hold that stays expires, and `PointMoment.isKept` detects the effect of one that is missing.
    private func hold(_ group: ArchiveGroup, seconds: Int64) async {
        guard let number, let revision = holds.withLock({ $0[group.id]?.revision }) else { return }
        try? await archive.hold(group, at: revision, seconds: seconds, point: number)
    }
}
