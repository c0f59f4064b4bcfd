import BackupRepository
import Primitives
import RecordModel
import RecordStore
import SpineClient
import Synchronization
import WireProtocol

/// Sends the search indexes of groups that may serve already (docs/formats/ingestion.md, "Serving early"). It estimates the
/// time that they need together, and tells each group's leader that it is alive.
final class IndexSender: Sendable {
    private static let heartbeatInterval: Duration = .seconds(2)
    /// The bytes of an index for each byte of its entries.
    private static let bytesPerEntryByte = 1.4
    /// Apply reads a record for each such row, with `Prefetch`, and the group's writes wait meanwhile.
    static let termRowsMax = 400

    private struct Progress {
        let versions: UInt64
        var fraction = 0.0
    }

    private struct State {
        var groups: [KeyspaceID: Progress] = [:]
        var began: ContinuousClock.Instant?
        var heartbeats: Task<Void, Never>?
    }

    private let client: SpineClient
    private let restoreID: String
    /// The estimate until rows have been sent.
    private let guess: Duration
    private let state = Mutex(State())

    init(client: SpineClient, restoreID: String, guess: Duration) {
        (self.client, self.restoreID, self.guess) = (client, restoreID, guess)
    }

    /// Call it before the group is activated. Its heartbeats continue until `forget` or `stop`.
    func expect(_ keyspace: RestoredKeyspace) {
        state.withLock { state in
            state.groups[keyspace.id] = Progress(versions: keyspace.rowCount)
            if state.heartbeats == nil { state.heartbeats = Task { await self.sendHeartbeats() } }
        }
    }

    func forget(_ group: KeyspaceID) { state.withLock { $0.groups[group]?.fraction = 1 } }

    func stop() { state.withLock { $0.heartbeats }?.cancel() }

    var secondsLeft: UInt64 {
        state.withLock { state in
            let total: Double = state.groups.values.reduce(0) { $0 + Double($1.versions) }
            let done: Double = state.groups.values.reduce(0) {
                $0 + Double($1.versions) * $1.fraction
            }
            let spent: Double = state.began.map { (.now - $0) / .seconds(1) } ?? 0
            let left: Double =
                done > total / 20
                ? spent * (total - done) / done : max(guess / .seconds(1) - spent, spent / 2)
            return UInt64(max(0, min(left.rounded(.up), Double(RestoredIndex.secondsMax))))
        }
    }

    /// - Parameter first: the sequence number of the first part that the group lacks.
    func send(_ build: GroupBuild, from first: UInt64) async throws {
        let (group, records) = (build.keyspace.id, Double(max(1, build.tally.records)))
        state.withLock { $0.began = $0.began ?? .now }
        var part = RestoredIndex.Part(
            sequence: 0, follows: build.loader.index?.generation ?? 0, rows: [], isLast: false,
            secondsLeft: 0)
        var (entries, entryBytes, bytes) = (0.0, 0.0, 0.0)
        var inFlight: Task<Void, any Error>?
        defer { inFlight?.cancel() }
        try await build.streamIndex { rows in
            for piece in try Self.parts(of: rows) {
                part.rows = piece
                try await inFlight.take()?.cancellableValue
                if part.sequence >= first {
                    inFlight = Task { [part] in try await self.send(part, to: group) }
                }
                (part.sequence, part.follows) = (part.sequence + 1, part.checksum)
            }

            try rows.forEach { key, value in
                let size = Double(key.count + value.count)
                bytes += size
                if ShardLoader.isEntry(key) {
                    (entries, entryBytes) = (entries + 1, entryBytes + size)
                }
            }
            guard entries > 0 else { return }
            let fraction: Double = min(
                0.99, bytes / (entryBytes / entries * records * Self.bytesPerEntryByte))
            self.state.withLock { $0.groups[group]?.fraction = fraction }
        }
        try await inFlight.take()?.cancellableValue
        (part.rows, part.isLast) = ([], true)
        try await send(part, to: group)
    }

    /// Cuts rows so that no part has more than `termRowsMax` of table `index`.
    static func parts(of rows: PackedRows) throws -> [Bytes] {
        guard !rows.bytes.isEmpty else { return [] }
        guard try rows.keys.first.first == Table.index.rawValue else { return [rows.bytes] }
        var (parts, piece, count) = ([Bytes](), PackedRows(), 0)
        try rows.forEach { key, value in
            if count == termRowsMax {
                parts.append(piece.bytes)
                (piece, count) = (PackedRows(), 0)
            }
            piece.append(field: key)
            piece.append(field: value)
            if key.first == Table.index.rawValue { count += 1 }
        }
        return parts + [piece.bytes]
    }

    private func send(_ part: RestoredIndex.Part, to group: KeyspaceID) async throws(SpineError) {
        var index = Spine_V1_RestoredIndexPart()
        (index.follows, index.last, index.secondsLeft) = (part.follows, part.isLast, secondsLeft)
        _ = try await client.applyRestoreRows(
            keyspace: group.name, restoreID: restoreID, sequence: part.sequence, rows: part.rows,
            index: index)
    }

    private func sendHeartbeats() async {
        let beat = RestoredIndex.Part(
            sequence: 0, follows: 0, rows: [], isLast: false, secondsLeft: 0)
        while (try? await Task.sleep(for: Self.heartbeatInterval)) != nil {
            let waiting = state.withLock { $0.groups.filter { $0.value.fraction < 1 }.keys }
            await withDiscardingTaskGroup { tasks in
                // The group's next part reports a failure.
                for group in waiting { tasks.addTask { try? await self.send(beat, to: group) } }
            }
        }
    }
}
