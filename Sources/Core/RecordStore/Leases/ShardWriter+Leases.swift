import Primitives
import RecordModel

extension ShardWriter {
    func perform(
        _ command: LeaseCommand, at timestamp: HybridTimestamp, inSteps: Bool = false
    ) throws(RecordReadFailure) -> LeaseResult {
        if let refusal = state.refusal {
            // Leases that an abort would keep go on ageing during the restore.
            switch command {
            case .expire, .checkpoint, .renew:
                if state.restore?.floorsBefore == nil { throw .refused(refusal) }
            case .grant, .revoke, .openSession, .closeSession: throw .refused(refusal)
            case .inSteps: break
            }
        }
        switch command {
        case .inSteps(let end): return try perform(end, at: timestamp, inSteps: true)
        case .grant(let id, let seconds): return try grant(id, seconds)
        case .revoke(let id): return try end(try known(id), at: timestamp, inSteps: inSteps)
        case .expire(let id, let generation, let term):
            return try end(try decided(id, generation, term), at: timestamp, inSteps: inSteps)
        case .checkpoint(let checkpoints, let term):
            try checkpoint(checkpoints, term)
            return .checkpointed
        case .renew(let id, let generation, let term):
            var lease = try decided(id, generation, term)
            guard !lease.isEnding else { throw .refused(.leaseDecisionStale(id)) }
            lease.generation = state.appliedIndex
            lease.remainingSeconds = 0
            store(lease)
            leaseChanges.append(.begun(lease))
            return .renewed
        case .openSession(let id, let seconds): return try openSession(id, seconds: seconds)
        case .closeSession(let id):
            guard try session(id) != nil else { throw .refused(.sessionNotFound(id)) }
            return try end(try known(id), at: timestamp, inSteps: inSteps)
        }
    }

    func grant(
        _ id: LeaseID, _ seconds: Int64
    ) throws(RecordReadFailure) -> LeaseResult {
        // etcd looks at the id first, then at the time, then for a lease of that id (`Grant`).
        guard id != .none else { throw .refused(.leaseNotFound(id.rawValue)) }
        guard 1...Lease.secondsMax ~= seconds else {
            throw .refused(.leaseTooLong(seconds: seconds))
        }
        guard try lease(id) == nil else { throw .refused(.leaseExists(id)) }
        let lease = Lease(id: id, seconds: seconds, generation: state.appliedIndex)
        store(lease)
        leaseChanges.append(.begun(lease))
        return .granted(lease)
    }

    /// Deletes the lease's keys in their order, as one change, and then the lease (etcd `Revoke`).
    /// Without keys the revision stays.
    ///
    /// - Parameter inSteps: of more keys than one command may delete, deletes only a step's worth.
    private func end(
        _ lease: Lease, at timestamp: HybridTimestamp, inSteps: Bool
    ) throws(RecordReadFailure) -> LeaseResult {
        var progress = StoredLease.Progress(actor: Bytes((actor ?? "").utf8))
        if lease.isEnding {
            let stored = try reading { () throws(RecordStoreError) in
                try shard.storedLease(lease.id)
            }
            progress = stored?.progress ?? progress
            actor = progress.actor.isEmpty ? nil : String(decoding: progress.actor, as: UTF8.self)
        }
        let room = lease.isEnding ? limits.leaseStepBytes : limits.changeBytesMax
        let (keys, next) = try reading { () throws(RecordStoreError) in
            try keysToDelete(of: lease.id, from: progress.nextKey, room: inSteps ? room : nil)
        }
        try changing { () throws(RecordReadFailure) in
            for key in keys {
                _ = try delete(DeleteRangeRequest(range: .key(key)), at: timestamp)
            }
        }
        if let next {
            progress.nextKey = next
            let ending = Lease(id: lease.id, seconds: 0, generation: state.appliedIndex)
            store(ending, progress)
            try endSession(lease.id)
            leaseChanges.append(.begun(ending))
            return .ending
        }
        pending.delete(layout.lease(lease.id))
        note(Effect.leaseEnded, lease.id.rawValue)
        try endSession(lease.id)
        leaseChanges.append(.ended(lease.id))
        return .ended
    }

    /// Returns all the lease's keys from `first` on if their deletion fits in `room` bytes, or there is no limit.
    /// Otherwise returns those of one step, at least one, and the key that follows them.
    private func keysToDelete(
        of id: LeaseID, from first: Bytes, room: Int?
    ) throws(RecordStoreError) -> (keys: [Bytes], next: Bytes?) {
        var keys: [Bytes] = []
        var (bytes, stepCount) = (0, 1)
        let cursor = try tables.cursor(
            RawRange(lower: layout.leaseKey(id, first), upper: layout.leaseKeys(of: id).upper))
        while let raw = cursor.key {
            let key = try layout.key(ofLeaseKey: raw)
            keys.append(key)
            if let room {
                bytes += Self.changeBytes(key, try shard.newest(key)?.record, nil)
                if bytes <= limits.leaseStepBytes { stepCount = keys.count }
                var isTooLarge: Bool = bytes > room
                if !isTooLarge, keys.count == stepCount + 1 {
                    isTooLarge = try keysAlone(of: id, after: raw, exceed: room - bytes)
                }
                if isTooLarge, keys.count > stepCount {
                    return (Array(keys[..<stepCount]), keys[stepCount])
                }
            }
            try cursor.advance()
        }
        return (keys, nil)
    }

    /// Reads no records, so the first step of a very large lease holds its group only briefly.
    private func keysAlone(of id: LeaseID, after row: Bytes, exceed room: Int)
        throws(RecordStoreError) -> Bool
    {
        let cursor = try tables.cursor(
            RawRange(lower: row + [0], upper: layout.leaseKeys(of: id).upper))
        var bytes: Int = 0
        while bytes <= room, let raw = cursor.key {
            bytes += Self.changeBytes(try layout.key(ofLeaseKey: raw), nil, nil)
            try cursor.advance()
        }
        return bytes > room
    }

    /// Of leases that have changed since, or ended, it says nothing.
    private func checkpoint(
        _ checkpoints: [LeaseCheckpoint], _ term: Term
    ) throws(RecordReadFailure) {
        for checkpoint in checkpoints where term == state.appliedTerm {
            guard var lease = try lease(checkpoint.id), lease.generation == checkpoint.generation,
                !lease.isEnding, 1...lease.seconds ~= checkpoint.remainingSeconds
            else { continue }
            lease.remainingSeconds = checkpoint.remainingSeconds
            store(lease)
            leaseChanges.append(.checkpointed(lease))
        }
    }

    // MARK: Rows

    /// The lease that a decision speaks of, if it still holds. It does not in another term: whoever
    /// leads then may have promised the client more time (docs/client/leases.md).
    private func decided(
        _ id: LeaseID, _ generation: LogIndex, _ term: Term
    ) throws(RecordReadFailure) -> Lease {
        let lease = try known(id)
        guard term == state.appliedTerm, lease.generation == generation else {
            throw .refused(.leaseDecisionStale(id))
        }
        return lease
    }

    func known(_ id: LeaseID) throws(RecordReadFailure) -> Lease {
        guard let lease = try lease(id) else { throw .refused(.leaseNotFound(id.rawValue)) }
        return lease
    }

    private func lease(_ id: LeaseID) throws(RecordReadFailure) -> Lease? {
        try reading { () throws(RecordStoreError) in try shard.lease(id) }
    }

    private func store(_ lease: Lease, _ progress: StoredLease.Progress = StoredLease.Progress()) {
        let row = layout.lease(lease.id)
        let stored = StoredLease.encode(lease, progress, under: row)
        pending.put(row, stored)
        note(Effect.leaseStored, lease.id.rawValue)
        state.digest.add(stored)
    }

    /// A put that names a lease of which there is none is refused (etcd `Put`).
    func checkLease(of request: PutRequest) throws(RecordReadFailure) {
        if request.lease != 0, try known(LeaseID(request.lease)).isEnding {
            throw .refused(.leaseNotFound(request.lease))
        }
    }

    /// Deletes the rows of `lease_keys` of all other leases than these, whose own rows it skips.
    func detachKeys(fromLeasesOtherThan ids: Set<LeaseID>) throws(RecordReadFailure) {
        try reading { () throws(RecordStoreError) in
            let cursor = try tables.cursor(layout.leaseKeysRange)
            while let row = cursor.key {
                let id = try layout.id(ofLeaseKey: row)
                if ids.contains(id) {
                    try cursor.seek(to: layout.leaseKeys(of: id).upper)
                } else {
                    pending.delete(row)
                    try cursor.advance()
                }
            }
        }
    }

    /// The key leaves the lease that it had and joins the one it has now. A record that a restore
    /// brought names a lease that is not there: nothing is kept of that.
    ///
    /// - Parameter names: the put named its lease, which is then known to be there.
    func moveKey(_ key: Bytes, from old: Int64, to new: Int64, names: Bool = false) {
        #if PlantedBugs
            let old = PlantedBug.active == .keyStaysWithItsLease && new != 0 ? 0 : old
        #endif
        if old != new, old != 0 { pending.delete(layout.leaseKey(LeaseID(old), key)) }
        if names { pending.put(layout.leaseKey(LeaseID(new), key), StoredLeaseKey.value) }
    }
}

extension ShardView {
    func lease(_ id: LeaseID) throws(RecordStoreError) -> Lease? { try storedLease(id)?.lease }

    func storedLease(_ id: LeaseID) throws(RecordStoreError) -> (
        lease: Lease, progress: StoredLease.Progress
    )? {
        let row = layout.lease(id)
        guard let raw = try tables.value(for: row) else { return nil }
        return try StoredLease.decode(raw, id: id, under: row)
    }
}
