import AccessModel
import AuditTrail
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Threading

extension AccessController {
    /// Longer than an entry waits for its block.
    private static let removalMarginSeconds: Int64 = 5

    /// Records a gap when a member is removed, because it can no longer store the entries in its journal. Every member
    /// watches, so that a change of leader misses none. It runs until the task is cancelled.
    func watchRemovals() async {
        // Each member's last probe as of the previous round. An old value only widens the gap.
        var heard: [NodeID: UTCTime?] = [:]
        // Audit blocks must start a round too, because they are what a gap would lack.
        var changes = ChangeFollower(store.progress(of: .system), atMostEvery: .zero)
        var isPending = true
        while await Ticker.sleep(about: .seconds(1)), await changes.next(isPending: isPending) {
            isPending = true
            guard
                case .success(let members) = await store.members(
                    linearizable: false, ofKeyspace: false, .system),
                case let staying = Set(members.map(\.id)),
                let leader = store.status(of: .system)?.leaderNode, staying.contains(leader)
            else { continue }
            var isAudited: Bool = policy.auditGroups > 0
            if !isAudited, !staying.isSuperset(of: heard.keys) {
                guard
                    let log = try? await AuditRecords.read(
                        .system, .probe(linearizable: false), from: store)
                else { continue }
                isAudited = log.head != nil
            }
            for (member, time) in heard where !staying.contains(member) {
                heard.removeValue(forKey: member)
                // A member that rebuilds itself keeps its journal.
                guard leader == store.member, isAudited,
                    !staying.contains(Membership.rebuiltID(of: member))
                else { continue }
                let from: UTCTime? = time?.adding(seconds: -Self.removalMarginSeconds)
                audit.append(
                    AuditGap(
                        member: "\(member)", from: from ?? UTCTime(microseconds: 0), until: now,
                        cause: "it was removed"
                    ).entry)
            }
            let progress: [NodeID: MemberProgress] = store.health(.system).progress
            // One without a name has never started.
            for member in members where !member.name.isEmpty {
                let silence: Duration? = progress[member.id]?.silence
                heard.updateValue(
                    silence.map { now.adding(seconds: -$0.components.seconds) }, forKey: member.id)
            }
            isPending = heard.values.contains(nil)
        }
    }
}
