import AccessModel
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// Some of the holds of one partition, in the order of their keys.
package struct HoldPage: Sendable {

    package var holds: [RecoveryHold]
    /// nil after the base's last page.
    package var next: (partition: Int, after: Bytes)?
}

/// Places, lists and clears recovery holds. Each call may be repeated.
extension Database {
    /// - Parameter partition: in which the lost writes were made.
    package func placeHolds(_ holds: [RecoveryHold], in partition: Int = PartitionLayout.first)
        async throws(FHIRFailure)
    {
        try checkHoldCall(partition)
        let marker = PutRequest(key: RecoveryHold.marker, value: [])
        for (holder, own) in Dictionary(
            grouping: holds, by: { layout.partition(holding: $0.resourceKey, writtenIn: partition) }
        ) {
            let puts: [PutRequest] = own.map(\.put)
            try await change(own, in: holder, by: (puts + [marker]).map { .put($0) })
            try await IdentityWitness(ofOwn: self)?.confirm([holder], of: self)
        }
        // A read may not reach its patient's partition, so every partition tells it to look there.
        guard layout.count > 1, holds.contains(where: { $0.mark != nil && $0.mark != .mergeWrite })
        else { return }
        _ = try await call(WriteCall(txn: TxnRequest(success: [.put(marker)])), inEach: layout.all)
    }

    package func clearHolds(_ holds: [RecoveryHold], in partition: Int) async throws(FHIRFailure) {
        try await change(holds, in: partition, by: holds.map(\.lifting.deletion))
    }

    /// It leaves out the marks of reviews, so that the end of a recovery does not clear them.
    ///
    /// - Parameter resource: `Type/id`, or the subject of a patient's marks; nil for all.
    package func holdPage(in partition: Int, after: Bytes, on resource: String? = nil)
        async throws(FHIRFailure) -> HoldPage
    {
        try checkHoldCall(partition)
        let prefix = resource.map { RecoveryHold.prefix(on: Bytes($0.utf8)) } ?? RecoveryHold.prefix
        guard !prefix.starts(with: RecoveryHold.reviewPrefix) else { return HoldPage(holds: []) }
        let records = try await call(
            HoldsCall(prefix: prefix, after: after.isEmpty ? RecoveryHold.reviewsEnd : after),
            in: partition)
        var page = HoldPage(
            holds: records.compactMap { RecoveryHold(key: $0.key, value: $0.value) })
        if records.count == RecoveryHold.batchMax, let last = records.last {
            page.next = (partition, last.key)
        } else if partition < layout.count {
            page.next = (partition + 1, [])
        }
        return page
    }

    private func checkHoldCall(_ partition: Int) throws(FHIRFailure) {
        guard layout.all.contains(partition) else {
            throw FHIRFailure(.invalidRequest, .value, "The base has no partition \(partition)")
        }
    }

    private func change(_ holds: [RecoveryHold], in partition: Int, by operations: [Operation])
        async throws(FHIRFailure)
    {
        try checkHoldCall(partition)
        guard !holds.isEmpty else { return }
        var clues = PatientClues()
        for hold in holds {
            audit?.noteWritten(hold.resourceKey, nil, RecordUse(.write))
            if let number = hold.patient { clues.add(nhsNumber: number) }
            // The base of a mark may have no Patient for it.
            if hold.mark != nil { clues.add(patient: hold.markedPatient) }
        }
        audit?.note(clues, isWrite: true)
        _ = try await call(WriteCall(txn: TxnRequest(success: operations)), in: partition)
    }
}

extension Partition {
    /// Deletes the marker once the last hold has gone, so that requests stop looking for holds, or settles it if only
    /// reviews are left. It stays as it is while any partition has a mark that every read must look for.
    func tidyHoldMarker() async throws(FHIRFailure) {
        let found: (marker: HoldMarker, keys: [Bytes])? = try await withReader(linearizable: false)
        { reader in
            guard let marker = try HoldMarker(in: reader), try !reader.hasRecoveryHolds(),
                try !reader.hasMarks(.mergePending)
            else { return (nil, 0) }
            let limit: Int = marker.isSettled ? 1 : HoldMarker.marksMax + 1
            return ((marker, try reader.keys(in: .prefix(RecoveryHold.prefix), limit: limit)), 0)
        }
        guard let (marker, keys) = found, keys.isEmpty || !marker.isSettled else { return }
        for other in db.layout.all where other != number && !marker.isSettled {
            for marks in [
                HoldsCall(prefix: RecoveryHold.markPrefix, after: RecoveryHold.reviewsEnd),
                HoldsCall(prefix: RecoveryHold.Reason.mergePending.keyPrefix(), after: []),
            ] {
                guard try await db.call(marks, in: other).isEmpty else { return }
            }
        }
        let change: Operation =
            keys.isEmpty
            ? .deleteRange(DeleteRangeRequest(range: .key(RecoveryHold.marker)))
            : .put(PutRequest(key: RecoveryHold.marker, value: HoldMarker.settledValue(for: keys)))
        _ = try await execute(
            TxnRequest(
                compares: Precondition.version(marker.revision).compares(RecoveryHold.marker),
                success: [change]))
    }
}

struct HoldsCall: PartitionCall {
    static let kind = PartitionCallKind.holds

    var prefix: Bytes
    var after: Bytes

    func run(on partition: Partition) async throws -> [Record] {
        try await partition.withReader { reader in
            var (range, records) = (KeyRange.prefix(prefix), [Record]())
            if after.starts(with: prefix) { range.lower = after + [0] }
            try reader.forEachRecord(in: range) {
                records.append($0)
                return records.count < RecoveryHold.batchMax
            }
            return (records, 0)
        }
    }
}

extension HoldsCall {
    func write(to wire: inout ByteWriter) { wire.put(prefix, after) }

    init(from wire: inout ByteReader) throws {
        self.init(prefix: try wire.take(), after: try wire.take())
    }
}
