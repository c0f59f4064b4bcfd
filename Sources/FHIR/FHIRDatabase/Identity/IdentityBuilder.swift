import FHIRCore
import FHIRSearch
import JSON
import Logging
import Primitives
import RecordModel
import RecordStore
import Threading

/// Writes the identity records that are missing after an upgrade, a restore, a load or a move. It runs on the leader of
/// the first partition. Until it has marked the base, reads also follow the Patients' links and histories.
package struct IdentityBuilder: Sendable {
    /// A base with fewer Patients in its first partition is not marked, so that an empty one stays empty.
    private static let markedPatientsMin = 128
    private static let patientsPerWrite = 100

    private let partition: Partition

    package init(records: any RecordService, settings: DatabaseSettings) {
        partition = Database(records: records, settings: settings, for: .server(.indexing)).replica
    }

    /// Until the task is cancelled.
    package func run(logger: Logger) async {
        guard partition.isFirst else { return }
        let idle: (at: LogIndex?, scanned: Bytes?) = (nil, nil)
        await LeaderLoop(every: .seconds(1)) { partition.records.status.ledTerm }.run(
            remembering: idle,
            round: { idle in
                let status: RecordServiceStatus = partition.records.status
                guard status.appliedIndex != idle.at, status.clusterLevel >= .six else { return }
                let state: State = try await state()
                if !state.isComplete, state.isLarge || state.completion != idle.scanned {
                    // A restored cluster stays as it is until an operator releases it.
                    guard await partition.records.mayNotify() else { return }
                    try await build(marking: state.isLarge)
                }
                idle = (status.appliedIndex, state.completion)
            }, whileFollowing: {},
            logFailure: { error in
                // The partitions are closed during the restore or move itself.
                guard let failure = error as? FHIRFailure, failure.kind != .unavailable else {
                    return false
                }
                logger.warning(
                    "failed to write the missing identity records; retrying: \(failure.diagnostics)"
                )
                return true
            })
    }

    private struct State: Sendable {
        var completion: Bytes
        var isComplete: Bool
        var isLarge = true
    }

    private func state() async throws(FHIRFailure) -> State {
        try await partition.withReader(linearizable: false) { reader in
            var state = State(
                completion: IdentityRecord.completion(for: reader),
                isComplete: try reader.transfer.phase != .serving
                    || IdentityRecord.areComplete(in: reader))
            guard !state.isComplete else { return (state, 0) }
            let limit: Int = Self.markedPatientsMin
            state.isLarge =
                try reader.keys(in: .prefix(IdentityScanCall.prefix), limit: limit).count == limit
            return (state, 0)
        }
    }

    /// Reads through all Patients. A new leader starts again, and writes only the records that are still missing.
    package func build(marking: Bool = true) async throws {
        let db: Database = partition.db
        func mark(_ number: Int, _ value: Bytes) async throws {
            guard marking else { return }
            try await db.prepare([
                number: TxnRequest(success: [
                    .put(PutRequest(key: IdentityRecord.markerKey, value: value))
                ])
            ])
        }
        // From here on, no member can write a link without its record.
        try await mark(PartitionLayout.first, [])
        var completions: [Int: Bytes] = [:]
        for number in db.layout.all {
            var next: IdentityScanCall? = IdentityScanCall(from: IdentityScanCall.prefix)
            while let call = next {
                guard partition.records.status.isLeader else { throw CancellationError() }
                let page: IdentityScanCall.Reply = try await db.call(call, in: number)
                for start in stride(from: 0, to: page.ids.count, by: Self.patientsPerWrite) {
                    try await IdentityRule(db: db).store(
                        .repair, of: Array(page.ids[start...].prefix(Self.patientsPerWrite)))
                }
                completions[number] = completions[number] ?? page.completion
                next = page.next
            }
        }
        // The first partition comes last, because its marker ends this work.
        for (number, value) in completions.sorted(by: { $0.key > $1.key }) {
            try await mark(number, value)
        }
    }
}

/// Finds the Patients that have had a fact, in a page of a partition's versions.
struct IdentityScanCall: PartitionCall {
    struct Reply {
        var ids: [String]
        var next: IdentityScanCall?
        var completion: Bytes
    }

    static let kind = PartitionCallKind.identityScan
    static let prefix = Bytes("Patient/".utf8)

    var from: Bytes
    var after: VersionPosition?

    func run(on partition: Partition) async throws -> Reply {
        try await partition.withReader { reader in
            var keys = KeyInterval(.prefix(Self.prefix))
            keys.lower = from
            let page = try reader.page(
                .versions(
                    keys, after: after, through: reader.revision, floor: reader.historyFloor, .rows)
            )
            let ids: [String] = try VersionRow.decodeAll(page.content).compactMap { version in
                let facts: JSONObject? = version.parsedContent.map(IdentityRecord.facts)
                return facts?.members.isEmpty == false ? ResourceKey(version.key)?.id : nil
            }
            let next = page.nextKey.map { IdentityScanCall(from: $0, after: page.nextAfter) }
            return (
                Reply(
                    ids: Set(ids).sorted(), next: next,
                    completion: IdentityRecord.completion(for: reader)), 0
            )
        }
    }
}

extension IdentityScanCall {
    func write(to wire: inout ByteWriter) { wire.put(from, after) }

    init(from wire: inout ByteReader) throws {
        self.init(from: try wire.take() as Bytes, after: try wire.takeOptional())
    }
}

extension IdentityScanCall.Reply: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(ids, next, completion) }

    init(from wire: inout ByteReader) throws {
        self.init(ids: try wire.take(), next: try wire.takeOptional(), completion: try wire.take())
    }
}
