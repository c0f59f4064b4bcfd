import Primitives
import RecordModel

extension ShardWriter {
    /// Stores a recovery point's leases, retention and holds, once its rows are in place. A policy or hold that an
    /// operator has set in the new cluster takes precedence.
    func install(_ metadata: KeyspaceMetadata) throws(RecordReadFailure) {
        let shard = shard
        let (hasPolicy, holds) = try reading { () throws(RecordStoreError) in
            (try tables.value(for: layout.policy) != nil, try shard.holds())
        }
        var kept = metadata
        if hasPolicy { kept.retention = nil }
        kept.holds.removeAll { hold in holds.contains { $0.name == hold.name } }
        kept.holds = Array(kept.holds.prefix(RetentionHold.countMax - holds.count))

        var attached: [Bytes] = []
        let ids = Set(kept.leases.map(\.id))
        if layout.startsClosed {
            // The rows have attached themselves, also to leases that the backup lacks.
            try detachKeys(fromLeasesOtherThan: ids)
        } else if !ids.isEmpty {
            try reading { () throws(RecordStoreError) in
                try shard.forEachNewest(in: .everything) { record in
                    let id = LeaseID(record.lease)
                    if ids.contains(id) { attached.append(layout.leaseKey(id, record.key)) }
                    return true
                }
            }
        }
        for row in attached { pending.put(row, StoredLeaseKey.value) }
        for (row, value) in layout.rows(of: kept, in: state) {
            pending.put(row, value)
            state.digest.add(Effect.restoredRow)
            state.digest.add(row)
            state.digest.add(value)
        }
    }
}

extension KeyLayout {
    /// In table `policy`, so that it is in group snapshots.
    var merge: Bytes { policy + [1] }

    /// The rows of `leases`, `policy` and `holds` for a restored shard.
    func rows(of metadata: KeyspaceMetadata, in state: AppliedState) -> [(Bytes, Bytes)] {
        var rows: [(Bytes, Bytes)] = []
        for var restored in metadata.leases {
            restored.generation = state.appliedIndex
            rows.append(
                (lease(restored.id), StoredLease.encode(restored, under: lease(restored.id))))
        }
        if let retention = metadata.retention {
            rows.append((policy, StoredRetention.encode(retention, under: policy)))
        }
        if let last = metadata.merge {
            var writer = ByteWriter()
            writer.write(UInt8(1))
            writer.writeRevision(last.revision)
            writer.writeVarint(last.microseconds)
            rows.append((merge, writer.seal(under: merge)))
        }
        for var restored in metadata.holds {
            restored.revision = min(max(restored.revision, state.historyFloor), state.revision)
            let row = hold(restored.name)
            rows.append((row, StoredRetention.encode(restored, under: row)))
        }
        return rows
    }
}
