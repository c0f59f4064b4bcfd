import Consensus
import Primitives
import RecordModel

// What clients of the record store do besides reading and writing as etcd's do: batches with terms, leases,
// watches; and who looks after the store. Their chance is a stream of its own.
extension World {
    func beginRecords() {
        guard !isStaged, !options.isTraced, specs.contains(where: { $0.machine == .records }) else {
            return
        }
        beginWriters()
        beginHolders()
        beginWatchers()
        beginStewards()
    }

    /// All that is asked of the record store once its replicas are in step: no alarm stands, every lease has
    /// ended that nobody keeps alive, and all watchers know everything.
    ///
    /// - Returns: what is not so yet.
    func recordsLack() -> String? {
        if truth.alarms.active != [] {
            propose(alarms: [])
            return "an alarm stands"
        }
        let leases = leasesLeft(ledSince: recordsLedSince)
        if !leases.isEmpty { return "leases \(leases) have not ended" }
        for (number, watcher) in watchers.enumerated() {
            guard watcher.connection?.isMade == true else { return "watcher \(number) is alone" }
            let missed = due(watcher, through: truth.revision)
            if !missed.isEmpty {
                return "watcher \(number) has not been told of \(missed.map(\.shown))"
            }
        }
        return nil
    }
}
