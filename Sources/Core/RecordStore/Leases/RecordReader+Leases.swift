import Primitives
import RecordModel

extension RecordReader {
    package func lease(_ id: LeaseID) throws(RecordReadFailure) -> Lease? {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) in try shard.lease(id) }
    }

    /// In the order of their ids. Refused where there are more than the limits allow.
    package func leases(_ limits: AnswerLimits = .read) throws(RecordReadFailure) -> [Lease] {
        let shard = try shard()
        let most = limits.bytesMax / Lease.answerBytes
        let leases = try reading { () throws(RecordStoreError) in
            try shard.leases(limit: most + 1)
        }
        if leases.count > most { throw .refused(.answerTooLarge(limit: limits.bytesMax)) }
        return leases
    }

    /// Some of them, from an id on: as many as there is room for, and none when there are no more.
    package func leases(
        from first: LeaseID, limit: Int
    ) throws(RecordReadFailure) -> [Lease] {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) in
            try shard.leases(from: first, limit: limit)
        }
    }

    /// The keys that end with a lease, in their order. Refused where they take more than the limits allow; each
    /// counts as a record without a value.
    package func keys(
        of id: LeaseID, _ limits: AnswerLimits = .read
    ) throws(RecordReadFailure) -> [Bytes] {
        var keys: [Bytes] = []
        var bytes = 0
        let excess = try firstKey(of: id) { key in
            keys.append(key)
            bytes += Record.overheadBytes + key.count
            return bytes > limits.bytesMax
        }
        if excess != nil { throw .refused(.answerTooLarge(limit: limits.bytesMax)) }
        return keys
    }

    /// Returns the lowest key of a lease that matches, however many keys it has.
    package func firstKey(
        of id: LeaseID, where matches: (Bytes) -> Bool
    ) throws(RecordReadFailure) -> Bytes? {
        let shard = try shard()
        return try reading { () throws(RecordStoreError) -> Bytes? in
            let cursor = try shard.tables.cursor(layout.leaseKeys(of: id))
            var count = 0
            while let raw = cursor.key, !shard.isGivenUp(after: count) {
                let key = try layout.key(ofLeaseKey: raw)
                if matches(key) { return key }
                count += 1
                try cursor.advance()
            }
            return nil
        }
    }
}

extension RecordStore {
    /// All leases as they are now, in the order of their ids: none while a transfer has closed the shard.
    package func leases() throws(RecordStoreError) -> [Lease] {
        // Their time is counted in a dispute, too.
        try Self.leases(in: try makeReader(unproven: true))
    }

    static func leases(in reader: RecordReader) throws(RecordStoreError) -> [Lease] {
        guard reader.transfer.phase == .serving else { return [] }
        // Whatever their number, and during a restore too: each has to end.
        return try reader.uncheckedShard.leases(limit: .max)
    }
}

extension ShardView {
    func leases(
        from first: LeaseID = LeaseID(.min), limit: Int = .max
    ) throws(RecordStoreError) -> [Lease] {
        var leases: [Lease] = []
        let rows = RawRange(lower: layout.lease(first), upper: layout.leasesRange.upper)
        let cursor = try tables.cursor(rows)
        while leases.count < limit, let raw = cursor.key, !isGivenUp(after: leases.count) {
            let id = try layout.id(ofLease: raw)
            leases.append(try StoredLease.decode(cursor.value, id: id, under: raw).lease)
            try cursor.advance()
        }
        return leases
    }
}
