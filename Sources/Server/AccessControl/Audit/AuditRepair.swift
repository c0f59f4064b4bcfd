import AuditTrail
import Primitives
import RecordModel
import RecordStore

/// Replaces a damaged record that describes a chain, such as its head. It never changes a block.
struct AuditRepair: Sendable {
    var key: Bytes
    /// nil if the record is missing.
    var stored: Bytes?
    /// nil deletes the record.
    var value: Bytes?

    var isNeeded: Compare {
        Compare(
            range: .key(key), relation: .equal,
            target: stored.map(Compare.Target.value) ?? .version(0))
    }

    var operation: Operation {
        guard let value else { return .deleteRange(DeleteRangeRequest(range: .key(key))) }
        return .put(PutRequest(key: key, value: value))
    }
}

/// Where no block has the checkpoint that is needed, these renumber another one. Its signature is then invalid, so
/// a verifier reports the damage.
extension AuditChain {
    /// The sequence numbers of the oldest and the newest stored block.
    func extent(_ reader: RecordReader) throws(RecordReadFailure) -> ClosedRange<UInt64>? {
        var found: ClosedRange<UInt64>?
        while true {
            var request = RangeRequest(range: blocks(from: found.map { $0.upperBound + 1 } ?? 0))
            (request.limit, request.keysOnly) = (1, true)
            let rest = try reader.range(request)
            guard let key = rest.records.first?.key,
                let first = UInt64(String(decoding: key.suffix(16), as: UTF8.self), radix: 16),
                first < AuditCheckpoint.counterMax, first > found?.upperBound ?? 0
            else { return found }
            // Without gaps, this is the newest.
            found = (found?.lowerBound ?? first)...first + UInt64(rest.count - 1)
        }
    }

    /// nil if the chain has never had a block.
    ///
    /// - Parameter taken: a sequence number that the chain is known to have reached.
    func rebuiltHead(reaching taken: UInt64, floor: AuditCheckpoint?, _ reader: RecordReader)
        throws(RecordReadFailure) -> AuditCheckpoint?
    {
        let stored: ClosedRange<UInt64>? = try extent(reader)
        let sequence: UInt64 = max(taken, stored?.upperBound ?? 0)
        guard sequence > 0 else { return nil }
        var head: AuditCheckpoint = floor ?? .blank
        if let stored, let newest = try firstCheckpoint(of: stored.reversed(), reader) {
            head = newest
        }
        head.sequence = sequence
        return head
    }

    /// nil if the chain starts with its first block.
    func rebuiltFloor(head: AuditCheckpoint?, _ reader: RecordReader) throws(RecordReadFailure)
        -> AuditCheckpoint?
    {
        guard let stored = try extent(reader) else { return head }
        guard stored.lowerBound > 1 else { return nil }
        var floor: AuditCheckpoint = try firstCheckpoint(of: stored, reader) ?? .blank
        floor.sequence = stored.lowerBound - 1
        return floor
    }

    /// Of the first of these blocks that is not damaged too. It tries a hundred.
    private func firstCheckpoint(of sequences: some Sequence<UInt64>, _ reader: RecordReader)
        throws(RecordReadFailure) -> AuditCheckpoint?
    {
        for sequence in sequences.prefix(100) {
            if let block = try reader.record(key(ofBlock: sequence))?.value,
                let checkpoint = try? AuditCheckpoint(prefixOf: block), checkpoint.isInRange
            {
                return checkpoint
            }
        }
        return nil
    }
}
