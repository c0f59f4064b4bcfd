import Primitives
import RecordModel

extension RecordReader {
    package func respond(to read: TransactionRequest.Read) throws(RecordReadFailure)
        -> TransactionResponse
    {
        switch read {
        case .status: return .status(transactionStatus)
        case .cut(let time): return .revisions([try at(moment: time).completeRevision])
        case .decisions(let after):
            return .decisions(
                try reading { () throws(RecordStoreError) in try decisions(after: after) })
        case .revisions(let keys, let time):
            let shard = try shard()
            var footprint = Footprint()
            footprint.keys = Set(keys)
            for prepared in transactionStatus.prepared where prepared.time < time {
                if try part(of: prepared).changes(footprint) {
                    throw .refused(.locked(by: prepared.id))
                }
            }
            let found = try reading { () throws(RecordStoreError) in
                try keys.map { key throws(RecordStoreError) in
                    try shard.revision(of: key, committedAt: time)
                }
            }
            // The version may be in a shard that has replaced this one.
            if found.contains(.none), !transactionStatus.isServing { throw .refused(.closed) }
            return .revisions(found)
        }
    }

    /// - Parameter prepared: one of `transactionStatus.prepared`.
    package func part(of prepared: PreparedTransaction) throws(RecordReadFailure) -> PreparedPart {
        try reading { () throws(RecordStoreError) in
            try preparedCache.part(of: prepared, tables, layout)
        }
    }

    private func decisions(after id: TransactionID?) throws(RecordStoreError)
        -> [TransactionDecision]
    {
        var rows = layout.transactions(.decision)
        if let id { rows.lower = layout.transaction(.decision, id) + [0] }
        let cursor = try tables.cursor(rows)
        var found: [TransactionDecision] = []
        while let row = cursor.key, found.count < TransactionLimits.decisionsPerPage {
            found.append(
                try TransactionValue.decode(
                    cursor.value, under: row, TransactionDecision.init(decoding:)))
            try cursor.advance()
        }
        return found
    }
}
