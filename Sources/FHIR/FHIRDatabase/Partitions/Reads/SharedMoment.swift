import Synchronization

/// What several reads of a partitioned base need of the moment that they share.
package struct ReadNeeds: Sendable {
    /// Those that have responded. The reads that need a lost one fail by themselves.
    var partitions: Set<Int> = []
    /// As for `MomentChoice`.
    var endsMillisecond = false
    /// A partition no longer has the state that a read has asked for, or has refused a provisional one.
    var hasExpired = false
    /// A history or a later page reads more than a provisional moment checks.
    var readsBeyondViews = false

    mutating func add(_ other: ReadNeeds) {
        partitions.formUnion(other.partitions)
        endsMillisecond = endsMillisecond || other.endsMillisecond
        readsBeyondViews = readsBeyondViews || other.readsBeyondViews
    }

    func isMet(by moment: ReadNeeds) -> Bool {
        partitions.isSubset(of: moment.partitions) && (moment.endsMillisecond || !endsMillisecond)
    }
}

/// The snapshot of all reads of one `Database`. It notes what they need, which the snapshot may not cover.
final class SharedMoment: Sendable {
    let snapshot: PartitionSnapshot
    private let noted = Mutex(ReadNeeds())

    init(_ snapshot: PartitionSnapshot) { self.snapshot = snapshot }

    var needs: ReadNeeds { noted.withLock { $0 } }

    func noteReadBeyondViews() { noted.withLock { $0.readsBeyondViews = true } }

    /// In place of `Database.atOneMoment`.
    @_semantics("optimize.sil.specialize.generic.never")
    func run<Value>(
        endsMillisecond: Bool,
        _ read: (PartitionSnapshot) async throws -> (Value, PartitionSnapshot)
    ) async throws(FHIRFailure) -> (value: Value, snapshot: PartitionSnapshot) {
        if endsMillisecond { noted.withLock { $0.endsMillisecond = true } }
        do {
            let (value, found) = try await read(snapshot)
            note(Set(found.contentReadings.keys))
            return (value, found)
        } catch {
            let failure = FHIRFailure(wrapping: error)
            note([], failure)
            throw failure
        }
    }

    /// - Parameter failure: of the partitions' calls. One such as `missing` is a result, which depends on the moment too.
    func note(_ partitions: Set<Int>, _ failure: FHIRFailure? = nil) {
        noted.withLock { needs in
            if failure?.isResult ?? true { needs.partitions.formUnion(partitions) }
            if failure?.kind == .noLongerKept, failure?.code == .notFound {
                needs.hasExpired = true
            }
        }
    }
}

extension Database {
    /// `call` for the partitions whose resources a page lists.
    @_semantics("optimize.sil.specialize.generic.never")
    func callForPage<Call: PartitionCall>(_ calls: [Int: Call], at snapshot: PartitionSnapshot)
        async throws(FHIRFailure) -> [Int: Call.Reply]
    {
        do {
            let replies: [Int: Call.Reply] = try await call(calls, at: snapshot)
            sharedMoment?.note(Set(calls.keys))
            return replies
        } catch {
            sharedMoment?.note(Set(calls.keys), error)
            throw error
        }
    }
}
