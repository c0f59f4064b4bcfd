import Primitives
import RecordModel

/// A command that conflicts with a prepared transaction is refused, because apply never waits.
extension ShardWriter {
    /// Refuses a command that depends on a prepared write.
    func checkLocks(reading footprint: @autoclosure () -> Footprint) throws(RecordReadFailure) {
        guard !state.transactions.prepared.isEmpty else { return }
        #if PlantedBugs
            if PlantedBug.active == .conditionsIgnorePreparedWrites { return }
        #endif
        let footprint = footprint()
        try refuse { $0.changes(footprint) }
    }

    /// Refuses a change to anything that a prepared transaction has read or written.
    func checkLocks(changing change: PreparedWrite) throws(RecordReadFailure) {
        #if PlantedBugs
            if PlantedBug.active == .conditionsAreNotLocked { return }
        #endif
        try refuse { $0.footprint.covers(change, generation: suppliedGeneration) }
    }

    func lockedForm(of key: Bytes, _ new: Record?, over old: Record?) -> PreparedWrite {
        let change: RecordWrite.Change =
            new.map { .put(value: $0.value, contentType: $0.contentType, terms: $0.terms) }
            ?? .delete
        return PreparedWrite(
            RecordWrite(key: key, change: change, checksum: new?.checksum),
            oldTerms: old?.terms ?? [], derived: suppliedTerms[key])
    }

    func part(of prepared: PreparedTransaction) throws(RecordReadFailure) -> PreparedPart {
        try reading { () throws(RecordStoreError) in
            try preparedCache.part(of: prepared, tables, layout)
        }
    }

    private func refuse(where conflicts: (PreparedPart) -> Bool) throws(RecordReadFailure) {
        for prepared in state.transactions.prepared where conflicts(try part(of: prepared)) {
            throw .refused(.locked(by: prepared.id))
        }
    }
}
