import AccessModel
import RecordModel
import Synchronization

/// The totals of recent searches that have several pages, so that a later page need not count again. A paging link must
/// not carry the total, because it can reach a caller who may see fewer resources.
final class CountedTotals: Sendable {
    struct Key: Hashable, Sendable {
        private let grant: SMARTGrant
        private let policy: RecordPolicy.Caller
        private let actor: String?
        /// A hash with this process's random seed, because a form can have megabytes of parameters.
        private let search: Int

        init(
            _ access: FHIRAccess, _ asked: SearchsetRequest, ignoring ignored: Set<QueryItem>,
            at position: PagePosition
        ) {
            var hasher = Hasher()
            hasher.combine(asked.base + asked.path)
            hasher.combine(asked.selecting.filter { !ignored.contains($0) })
            hasher.combine(asked.total)
            hasher.combine(position.revisions)
            hasher.combine(position.now)
            grant = access.grant
            (policy, actor) = (access.policy, access.actor)
            search = hasher.finalize()
        }
    }

    /// At the limit all are dropped, and each search counts once more.
    private static let entriesMax = 1_024

    private let totals = Mutex<[Key: Int]>([:])

    func total(for key: Key) -> Int? { totals.withLock { $0[key] } }

    func remember(_ total: Int, for key: Key) {
        totals.withLock { totals in
            if totals.count >= Self.entriesMax { totals.removeAll() }
            totals[key] = total
        }
    }
}
