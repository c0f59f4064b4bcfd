import AccessModel
import AuditTrail
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Threading

extension AccessController {
    /// Either side of a member's last message: longer than an entry waits for its block, and than the policy's lease.
    private static let removalMarginSeconds: Int64 = 5

    /// Records a gap when a member is removed, because it can no longer store the entries in its journal. Every member
    /// watches, so that a change of leader misses none. It runs until the task is cancelled.
    func watchRemovals() async {
        let start: UTCTime = now
        var (members, seen): (Set<NodeID>, Revision?) = ([], nil)
        var lastHeard: [NodeID: UTCTime] = [:]
        repeat {
            for (member, progress) in store.health(.system).progress where members.contains(member)
            {
                lastHeard[member] = now.adding(seconds: -progress.silence.components.seconds)
            }
            let revision: Revision? = store.revision(of: .system)
            // A read that fails is repeated in the next round.
            guard revision != seen,
                case .success(let records) = await store.members(
                    linearizable: false, ofKeyspace: false, .system),
                let leader = store.status(of: .system)?.leaderNode,
                records.contains(where: { $0.id == leader }),
                let log = try? await AuditRecords.read(
                    .system, .probe(linearizable: false), from: store)
            else { continue }
            let staying = Set(records.map(\.id))
            let isAudited: Bool = log.head != nil || policy.auditGroups > 0
            for member in members.subtracting(staying) {
                let heard: UTCTime? = lastHeard.removeValue(forKey: member)
                // A member that rebuilds itself keeps its journal.
                guard leader == store.member, isAudited,
                    !staying.contains(Membership.rebuiltID(of: member))
                else { continue }
                let gap = AuditGap(
                    member: "\(member)",
                    from: heard?.adding(seconds: -Self.removalMarginSeconds)
                        ?? UTCTime(microseconds: 0),
                    until: min(now, (heard ?? start).adding(seconds: Self.removalMarginSeconds)),
                    cause: "it was removed")
                audit.append(gap)
            }
            // One without a name has never started.
            (members, seen) = (Set(records.filter { !$0.name.isEmpty }.map(\.id)), revision)
        } while await Ticker.sleep(about: .seconds(1))
    }
}
