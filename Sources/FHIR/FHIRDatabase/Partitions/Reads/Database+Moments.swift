import Coordination
import FHIRSearch
import RecordModel
import Synchronization
import Threading
import Transactions

extension Database {
    /// The task's views only feed a write, whose commit checks what they have read.
    static var isRechecking: Bool { FHIRContext.current?.values.isRechecking == true }

    var readsAtMoments: Bool { !hasWholeViews }

    /// Views within `body` read each partition's newest state, and need not agree on a moment.
    package func rechecking<Value>(_ body: () async throws -> Value) async throws(FHIRFailure)
        -> Value
    {
        do {
            if hasWholeViews || Self.isRechecking { return try await body() }
            return try await FHIRContext { $0.isRechecking = true }.run(body)
        } catch {
            throw FHIRFailure(wrapping: error)
        }
    }

    /// Runs a read until it shows one moment. It reads the newest states first. If those disagree, it starts again at a
    /// moment of the partitions that it has read, and again whenever it then needs more of them.
    ///
    /// The first such moments are provisional: the views refuse one if a later write concerns them.
    /// After that, and with a footprint, the moment is an `OrderedMoment`, which may lock the footprint briefly.
    ///
    /// - Parameters:
    ///   - needsAll: starts with a moment of all partitions.
    ///   - footprint: for a moment at which anything is read apart from the views of `read`.
    ///   - floor: as for `MomentChoice`, like `endsMillisecond`.
    ///   - isRechecked: a commit checks what was read, so the read need not respect real time.
    ///   - isValid: judges a result from the newest states.
    ///   - isComplete: whether nothing is read after this result, so that the footprint does not count.
    @_semantics("optimize.sil.specialize.generic.never")
    func atOneMoment<Value>(
        needsAll: Bool = false, reading footprint: Footprint? = nil, notBefore floor: UInt64 = 0,
        endsMillisecond: Bool = false, isRechecked: Bool = false,
        isValid: (Value, PartitionSnapshot) -> Bool = { $1.isConsistent },
        isComplete: ((Value) -> Bool)? = nil,
        _ read: (PartitionSnapshot) async throws -> (Value, PartitionSnapshot)
    ) async throws(FHIRFailure) -> (value: Value, snapshot: PartitionSnapshot) {
        if let shared = sharedMoment {
            if footprint != nil { shared.noteReadBeyondViews() }
            return try await shared.run(endsMillisecond: endsMillisecond, read)
        }
        do {
            guard readsAtMoments else { return try await read(PartitionSnapshot()) }
            var needed: Set<Int> = needsAll ? Set(layout.all) : []
            let isOrdered: Bool = !isRechecked
            if !needsAll {
                let (value, snapshot) = try await read(
                    PartitionSnapshot(moments: .init(), certainty: isOrdered ? certainty() : nil))
                if isOrdered, snapshot.readings.count > 1 { try notePassed(snapshot.readings) }
                if isValid(value, snapshot) { return (value, snapshot) }
                needed = Set(snapshot.contentReadings.keys)
            }
            var retriesLeft = 2
            // A read of few partitions is cheaper to repeat than a lock is for their other patients.
            var provisionalLeft: Int = needsAll ? 1 : 3
            if !isOrdered || footprint != nil && isComplete == nil { provisionalLeft = 0 }
            while true {
                do {
                    let (value, snapshot) = try await partitioned.groups.atOneMoment(
                        of: needed.sorted().map { UInt32($0) },
                        reading: isOrdered && provisionalLeft == 0 ? footprint ?? .everything : nil,
                        notBefore: floor, endsMillisecond: endsMillisecond
                    ) { time in
                        var start = self.snapshot(of: needed, at: Int(clamping: time))
                        start.moments?.isProvisional = provisionalLeft > 0
                        return try await read(start)
                    }
                    let further = snapshot.contentReadings.keys
                    needed.formUnion(further)
                    guard further.isEmpty else { continue }
                    guard provisionalLeft > 0, let footprint, isComplete?(value) == false,
                        try await hasChanged(footprint, in: needed, after: snapshot)
                    else { return (value, snapshot) }
                    provisionalLeft = 0
                } catch {
                    // A partition refuses the moment if retention has passed it, or if its base was created again and
                    // has had its first write since. The client did not choose the moment, so a new one will do.
                    let failure = FHIRFailure(wrapping: error)
                    guard failure.kind == .noLongerKept, failure.code == .notFound, retriesLeft > 0
                    else {
                        throw error
                    }
                    if provisionalLeft > 0 { provisionalLeft -= 1 } else { retriesLeft -= 1 }
                }
            }
        } catch let lost as GroupUnavailable {
            throw failure(lost)
        } catch {
            throw FHIRFailure(wrapping: error)
        }
    }

    func failure(_ lost: GroupUnavailable) -> FHIRFailure {
        .unavailable(partition: lost.group, of: settings.mount, "it does not respond")
    }

    /// It errs towards true.
    private func hasChanged(
        _ footprint: Footprint, in partitions: Set<Int>, after snapshot: PartitionSnapshot
    ) async throws -> Bool {
        let calls: [GroupCall] = partitions.map {
            GroupCall(UInt32($0), .read(.changes(footprint, after: snapshot.moments?[$0] ?? 0)))
        }
        return try await partitioned.groups.send(all: calls).contains {
            $0 != .changes(areApplied: false, prepared: [])
        }
    }

    private func certainty() throws(FHIRFailure) -> PartitionSnapshot.Certainty {
        PartitionSnapshot.Certainty(
            ofAll: max(0, Int(clamping: wallClockMicroseconds()) - Int(TransactionLimits.skewMax)),
            byPartition: try partitioned.passed.withLock { $0 })
    }

    private func notePassed(_ readings: [Int: PartitionReading]) throws(FHIRFailure) {
        try partitioned.passed.withLock { passed in
            // A partition that has applied no transaction command may use its newest microsecond again.
            for (partition, reading) in readings {
                passed[partition] = max(0, Int(clamping: reading.closed) - 1)
            }
        }
    }

    func snapshot(of partitions: Set<Int>, at time: Int) -> PartitionSnapshot {
        PartitionSnapshot(
            moments: partitions.count == layout.count
                ? .init(ofOthers: time)
                : .init(
                    byPartition: Dictionary(uniqueKeysWithValues: partitions.map { ($0, time) })))
    }
}
