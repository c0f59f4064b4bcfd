import RecordModel

/// The keys that a command may read or write. Both branches of a transaction count, as in etcd.
package struct KeyAccess: Hashable, Sendable {
    package var reads: [KeyRange] = []
    package var writes: [KeyRange] = []
    /// The caller must be allowed to write every key that is attached to these.
    package var leases: [LeaseID] = []
    /// It deletes every key of the keyspace.
    package private(set) var deletesEverything = false

    package init(_ operation: Operation) { add(operation) }

    /// nil for a command that key permissions never allow.
    package init?(_ body: Command.Body) {
        switch body {
        case .operation(let operation): add(operation)
        case .write(let batch, _): for write in batch.writes { add(write) }
        case .lease(.grant), .lease(.openSession): break
        case .lease(.revoke(let lease)), .lease(.closeSession(let lease)): leases = [lease]
        // A hold affects the history of every key.
        case .retention(.hold), .retention(.release), .retention(.openSnapshot),
            .retention(.closeSnapshot):
            reads = [.everything]
        default: return nil
        }
    }

    private mutating func add(_ operation: Operation) {
        switch operation {
        case .range(let request): reads.append(request.range)
        case .put(let put):
            writes.append(.key(put.key))
            if put.wantsPrevious { reads.append(.key(put.key)) }
            if put.lease != 0 { leases.append(LeaseID(put.lease)) }
        case .deleteRange(let request):
            writes.append(request.range)
            if request.wantsPrevious { reads.append(request.range) }
            if request.range.isWholeKeyspace {
                deletesEverything = true
            }
        case .txn(let txn):
            reads += txn.compares.map(\.range)
            if !txn.guards.isEmpty { reads.append(.everything) }
            for nested in txn.success { add(nested) }
            for nested in txn.failure { add(nested) }
        }
    }

    private mutating func add(_ write: RecordWrite) {
        writes.append(.key(write.key))
        for condition in write.conditions {
            switch condition {
            case .modRevision, .version: reads.append(.key(write.key))
            // The result reveals whether any record has the term.
            case .termUnused, .termHeldByThisOnly: reads.append(.everything)
            }
        }
    }
}

extension KeyRange {
    /// It holds at least every key that starts with a visible ASCII character.
    package var isWholeKeyspace: Bool {
        end != .single && KeySet([self]).covers(KeyRange(lower: [0x21], end: .before([0x7F])))
    }
}
