import MultiRaft
import Primitives
import RecordModel
import RecordStore

// Whoever looks after the records: compacts them, and raises and lowers alarms, as the daemon does by
// itself or for an operator; and each replica's removal of what compactions hide.
extension World {
    func beginStewards() {
        raisesAlarms = recordChance.below(4) == 0
        schedule(.steward, in: recordChance.within(200_000...1_500_000))
    }

    func stewardActs() {
        defer { schedule(.steward, in: recordChance.skewed(50_000...2_500_000)) }
        if isQuiet { return }
        if truth.alarms.active != [] { return propose(alarms: []) }
        guard isWorking, let (node, place) = pickRecords() else { return }
        if raisesAlarms, isHurting, recordChance.below(4) == 0 {
            return propose(alarms: recordChance.pick([.noSpace, .corrupt, .all]))
        }
        if recordChance.below(3) == 0 {
            return propose(
                .retention(makeRetention()), at: node, place, for: .steward, patience: 1_500_000)
        }
        // Sometimes below the floor, or above what is there: then it is refused.
        let back = Int64(recordChance.skewed(0...60)) - 1
        let revision = Revision(max(1, truth.revision.rawValue - back))
        propose(.compact(through: revision), at: node, place, for: .steward, patience: 1_500_000)
    }

    /// Of seconds and a few revisions, so that some of it ends within the run.
    private func makeRetention() -> RetentionCommand {
        let name = Array(recordChance.pick(["archive", "feed"]).utf8)
        switch recordChance.below(8) {
        case 0: return .set(.age(seconds: Int64(1 + recordChance.below(5))), erasesHistory: false)
        case 1: return .set(.revisions(Int64(1 + recordChance.below(40))), erasesHistory: false)
        case 2: return .set(recordChance.pick([.uncompacted, .all]), erasesHistory: false)
        case 3: return .release(name: name)
        case 4: return .advance
        default:
            let back = Int64(recordChance.skewed(0...20))
            return .hold(
                name: name,
                revision: back == 0 ? nil : Revision(max(1, truth.revision.rawValue - back)),
                seconds: Int64(1 + recordChance.below(10)))
        }
    }

    func propose(alarms: AlarmSet) {
        guard let (node, place) = pickRecords() else { return }
        alarmRevision = alarmRevision.next
        propose(
            .alarms(ShardAlarms(revision: alarmRevision, active: alarms)), at: node, place,
            for: .steward, patience: 1_500_000)
    }

    /// A step of removal beside apply. - Returns: false when the node has stopped.
    func removeSuperseded(_ node: Node, _ seat: Seat) -> Bool {
        guard let records = seat.machine as? RecordMachine, !isStaged, !options.isTraced,
            !records.isDistrusted
        else { return true }
        var limits = RemovalLimits()
        limits.changes = recordChance.pick([1, 7, 50, 1_000])
        do throws(RecordStoreError) {
            let progress = try records.running.removeSuperseded(limits)
            if progress.rowsRemoved > 0 { reach(.supersededRemoved) }
            return true
        } catch {
            machineFailed(node, seat, MachineFailure(error))
            return false
        }
    }
}
