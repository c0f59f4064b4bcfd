import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// A plain base as it was at a revision that this member has applied. It refuses writes.
final class RecordsAtRevision: RecordService {
    private static let readOnly = RecordServiceError.unavailable(
        reason: "a read of a transaction cannot write")

    private let records: any RecordService
    private let revision: Revision
    private let lost = Atomic(false)

    init(_ records: any RecordService, _ revision: Revision) {
        (self.records, self.revision) = (records, revision)
    }

    /// A read has failed because the history no longer has the revision.
    var hasExpired: Bool { lost.load(ordering: .relaxed) }

    var status: RecordServiceStatus { records.status }

    /// The revision's content is fixed, so no read needs the leader.
    func read<Value: Sendable>(
        linearizable: Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> (Value, bytes: Int)
    ) async throws(RecordServiceError) -> Value {
        try await records.read(linearizable: false) {
            [self] newest throws(RecordReadFailure) -> (Value, bytes: Int) in
            if revision < newest.historyFloor { lost.store(true, ordering: .relaxed) }
            return try body(newest.at(revision: revision))
        }
    }

    func record(_ key: Bytes, at past: Revision?) async throws(RecordServiceError) -> Record? {
        try await read(linearizable: false) {
            reader throws(RecordReadFailure) -> (Record?, bytes: Int) in
            let found: Record? = try reader.record(key, at: past)
            return (found, found?.value.count ?? 0)
        }
    }

    func version(of key: Bytes, modRevision: Revision) async throws(RecordServiceError)
        -> RecordVersion?
    {
        modRevision > revision ? nil : try await records.version(of: key, modRevision: modRevision)
    }

    func history(of key: Bytes, limit: Int, before: Revision?) async throws(RecordServiceError)
        -> [RecordVersion]
    {
        try await read(linearizable: false) {
            reader throws(RecordReadFailure) -> ([RecordVersion], bytes: Int) in
            let found: [RecordVersion] = try reader.history(of: key, limit: limit, before: before)
            return (found, found.reduce(0) { $0 + ($1.content?.value.count ?? 0) })
        }
    }

    func range(_ request: RangeRequest) async throws(RecordServiceError) -> RangeResult {
        try await read(linearizable: false) {
            reader throws(RecordReadFailure) -> (RangeResult, bytes: Int) in
            let found: RangeResult = try reader.range(request)
            return (found, found.records.reduce(0) { $0 + $1.value.count })
        }
    }

    func execute(_ txn: TxnRequest) throws(RecordServiceError) -> AppliedTxn { throw Self.readOnly }
    func retain(_ command: RetentionCommand) throws(RecordServiceError) { throw Self.readOnly }
    func expunge(_ key: Bytes) throws(RecordServiceError) -> Int { throw Self.readOnly }

    func submit(_ command: DerivedCommand) throws(RecordServiceError) -> AppliedTxn? {
        throw Self.readOnly
    }
}
