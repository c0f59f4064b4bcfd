import Dispatch
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

struct UnconfirmedRows: Error, CustomStringConvertible {
    var keyspace: KeyspaceID
    var agreement: ReplicaAgreement?

    var description: String {
        guard let agreement else {
            return "the replicas did not confirm keyspace \(keyspace) in time"
        }
        return
            "only \(agreement.agreeing) of \(agreement.voters) voters confirmed keyspace \(keyspace), and "
            + "\(agreement.differing) have different rows; check the members with `spinectl status`"
    }
}

/// A request that the other replicas confirm a digest.
final class Confirmation: Sendable {
    private static let timeoutSeconds = 35

    private let context: RequestContext
    private let agreement = Mutex<ReplicaAgreement?>(nil)
    private let done = DispatchSemaphore(value: 0)

    init(
        _ digest: LogicalDigest, of subject: DigestSubject, _ store: any Store,
        _ context: RequestContext
    ) {
        self.context = context
        store.confirm(digest, of: subject, context) { [self] result in
            agreement.withLock { $0 = result }
            done.signal()
        }
    }

    /// Blocks until a majority has confirmed it.
    func wait() throws(UnconfirmedRows) -> ReplicaAgreement {
        for _ in 0..<Self.timeoutSeconds * 10 where !context.isCancelled {
            if done.wait(timeout: .now() + .milliseconds(100)) == .success { break }
        }
        let result = agreement.withLock(\.self)
        guard let result, result.isMajority else {
            throw UnconfirmedRows(keyspace: context.keyspace, agreement: result)
        }
        return result
    }
}

/// Keeps every replica's history floor where it is while a point is taken, so that they can confirm its rows.
struct PointHold: Sendable {
    /// It outlives a member that crashes by this long.
    static let seconds: Int64 = 600

    private let store: any Store
    private let context: RequestContext
    private let name = Bytes(
        (RetentionHold.backupPrefix + String(UInt32.random(in: 0 ... .max), radix: 16)).utf8)
    private var revision = Revision.initial

    /// Does its best: without the hold, only a compaction during the backup makes the confirmation fail.
    init(_ store: any Store, _ context: RequestContext) async {
        self.store = store
        self.context = context
        for _ in 0..<3 {
            guard
                case .success(let floor) = await store.value(
                    .linearizable, context, { $0.historyFloor })
            else { return }
            revision = max(floor, .initial)
            guard case .success(let outcome) = await store.submit(command, context),
                case .failure(.compacted) = outcome.result
            else { return }
        }
    }

    private var command: Command.Body {
        .retention(.hold(name: name, revision: revision, seconds: Self.seconds))
    }

    func renew() { store.submit(command, context) { _ in } }
    func release() async { _ = await store.submit(.retention(.release(name: name)), context) }
}

/// The changes of a group for a segment. A majority of the voters confirms each page.
struct ConfirmedChanges: Sendable {
    private let store: any Store
    private let context: RequestContext
    private(set) var export: SegmentExport
    /// The rows of the last page.
    private(set) var chunks: [Bytes] = []
    /// The weakest agreement on any page; nil without rows.
    private(set) var agreement: ReplicaAgreement?

    init(_ export: SegmentExport, _ store: any Store, _ context: RequestContext) {
        self.export = export
        self.store = store
        self.context = context
    }

    /// Blocks until the next page is confirmed.
    ///
    /// - Parameter isPaced: back off in favour of client requests.
    /// - Returns: false after the last page.
    mutating func advance(isPaced: Bool = false) throws -> Bool {
        let step = isPaced ? PatientStep() : nil
        guard let page = try export.next() else { return false }
        if page.chunks.count > 1 { step?.rest() }
        chunks = page.chunks
        guard let digest = page.digest, !chunks.isEmpty else { return true }
        let result = try Confirmation(
            digest, of: .changes(after: page.after, through: page.through), store, context
        ).wait()
        if result.agreeing < agreement?.agreeing ?? .max { agreement = result }
        return true
    }
}

/// The rows of a keyspace for a recovery point. With a hold, a majority of the voters confirms them piece by piece
/// while they are read. Calls block, and must not overlap.
final class ConfirmedExport: @unchecked Sendable {
    private static let chunkBytes = 1 << 20
    /// Another replica reads a piece in one step, during which it compares nothing else.
    private static let pieceBytes = 4 << 20

    private let store: any Store
    private let context: RequestContext
    private let holds: [PointHold]
    private let isPaced: Bool
    private var export: RowExport
    private var index: IndexExport?
    private var piece: KeyPiece
    private var pieceStart = (digest: LogicalDigest(), bytes: 0)
    private var bytes = 0
    private var awaited: Confirmation?
    private var renewedAt = monotonicNanoseconds()

    /// The weakest agreement on any piece; nil without holds.
    private(set) var agreement: ReplicaAgreement?
    var count: UInt64 { export.count }
    var digest: LogicalDigest { export.digest }

    /// - Parameter holds: of all keyspaces of the point, which this export renews; empty to confirm nothing.
    /// - Parameter isPaced: back off in favour of client requests.
    init(
        _ reader: RecordReader, holds: [PointHold], isPaced: Bool = true,
        _ store: any Store,
        _ context: RequestContext
    )
        throws
    {
        self.store = store
        self.context = context.with(reader.keyspace)
        self.holds = holds
        self.isPaced = isPaced
        export = try reader.exportRows()
        index = try? store.reporting(reader) { try IndexExport(reader, withPostings: true) }
        piece = KeyPiece(
            after: [], through: [], revision: reader.revision,
            floor: max(reader.historyFloor, .initial))
    }

    /// nil after the last rows, once all are confirmed.
    func next() throws -> Bytes? {
        let rows = try step { try export.nextRows(maxBytes: Self.chunkBytes) }
        guard !holds.isEmpty else { return rows.isEmpty ? nil : rows }
        guard !rows.isEmpty else {
            try confirm(through: [], digest: export.digest)
            try settle()
            return nil
        }
        bytes += rows.count
        if bytes - pieceStart.bytes >= Self.pieceBytes { try endPiece(in: rows) }
        return rows
    }

    /// The derived index, after the last rows. Damage is reported to the store and ends the index early: a restore
    /// derives the rest, and the confirmed rows are worth keeping.
    func nextIndexRows() -> Bytes? {
        guard count > 0 else { return nil }
        let rows = try? store.reporting(export.reader) {
            try step { try index?.next(bytesTarget: Self.chunkBytes)?.bytes ?? [] }
        }
        return rows?.isEmpty == false ? rows : nil
    }

    private func step(_ read: () throws -> Bytes) rethrows -> Bytes {
        if monotonicNanoseconds() - renewedAt > UInt64(PointHold.seconds) * 1_000_000_000 / 4 {
            for hold in holds { hold.renew() }
            renewedAt = monotonicNanoseconds()
        }
        let step = PatientStep()
        let rows = try read()
        // Many small groups would otherwise each cost a whole rest.
        if isPaced, rows.count >= Self.chunkBytes / 2 { step.rest() }
        return rows
    }

    /// A piece has all versions of its keys, and the last key here may have more.
    private func endPiece(in rows: Bytes) throws {
        var (rest, key) = (rows[...], rows[..<0])
        var boundary: (key: ArraySlice<UInt8>, offset: Int)?
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            if !key.isEmpty, row.key != key { boundary = (key, row.encoded.startIndex) }
            key = row.key
        }
        var tail = LogicalDigest()
        if let boundary {
            tail.add(rows: rows[boundary.offset...])
            try confirm(through: Bytes(boundary.key), digest: export.digest.subtracting(tail))
        } else if let previous = previousKey, !previous.elementsEqual(key) {
            tail.add(rows: rows[...])
            try confirm(through: previous, digest: export.digest.subtracting(tail))
        } else {
            previousKey = Bytes(key)
        }
    }

    /// The only key of the previous chunk, if the piece could not end there.
    private var previousKey: Bytes?

    private func confirm(through key: Bytes, digest: LogicalDigest) throws {
        try settle()
        piece.through = key
        awaited = Confirmation(
            digest.subtracting(pieceStart.digest), of: .piece(piece), store, context)
        (piece.after, pieceStart, previousKey) = (key, (digest, bytes), nil)
    }

    private func settle() throws {
        guard let result = try awaited?.wait() else { return }
        awaited = nil
        if result.agreeing < agreement?.agreeing ?? .max { agreement = result }
    }
}
