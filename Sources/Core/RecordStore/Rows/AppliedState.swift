import Primitives
import RecordModel

/// What a shard knows about itself: the one row of table `applied` that is written with every
/// batch, so that data and applied index never part (docs/formats/record-tables.md).
struct AppliedState: Hashable, Sendable {
    var keyspace: KeyspaceID
    var appliedIndex = LogIndex.zero
    var appliedTerm = Term.zero
    var revision = Revision.initial
    /// `Revision.none`: nothing has been compacted.
    var compactRevision = Revision.none
    /// What was superseded at it or before may be gone: the lowest of what retention and holds keep. Never
    /// falls but for a restore, and is at most `compactRevision`.
    var historyFloor = Revision.none
    /// Of all entries applied and all rows restored.
    var newestTimestamp = HybridTimestamp.zero
    var digest = EffectDigest()
    /// The configuration in force at `appliedIndex` and its entry, as it stands there; zero and empty
    /// when none has been applied. With it the state stands for every entry up to there, should the
    /// log lose one.
    var configurationIndex = LogIndex.zero
    var configuration: Bytes = []
    /// Under these some commands are refused.
    var alarms = ShardAlarms.none
    var restore: RestoreState?
    /// During a restore, those of the recovery point; its own gap is added by the activation.
    var skippedRevisions = SkippedRevisions.none
    var transfer = TransferState()
    var transactions = TransactionState()

    struct Floors: Hashable, Sendable {
        var compact = Revision.none
        var history = Revision.none
    }

    var floors: Floors {
        get { Floors(compact: compactRevision, history: historyFloor) }
        set { (compactRevision, historyFloor) = (newValue.compact, newValue.history) }
    }

    /// Where the history floor stands when nobody has set a retention, or a hold.
    var impliedHistoryFloor: Revision { keyspace.retainsAllVersions ? .none : compactRevision }

    /// The gaps that requests are checked against. An empty keyspace has not skipped to its start revision yet, but
    /// rejects the revisions below it already.
    func gaps(startRevision: Revision) -> SkippedRevisions {
        revision == .initial && refusal == nil
            ? SkippedRevisions(before: startRevision) : skippedRevisions
    }

    /// Reads and writes are refused with it while a restore has begun and not been activated, or a transfer is loading.
    var refusal: CommandRefusal? { Self.refusal(transfer.phase, restore?.progress) }

    static func refusal(_ transfer: TransferState.Phase, _ restore: RestoreProgress?)
        -> CommandRefusal?
    {
        if transfer == .loading { return .closed }
        guard let restore, restore.phase != .active else { return nil }
        return .restoring(restoreID: restore.restoreID)
    }
}

/// A restore, from its begin on.
struct RestoreState: Hashable, Sendable {
    var progress: RestoreProgress
    /// What the archive says, taken on by the finish.
    var revision: Revision
    var compactRevision: Revision
    /// Nil: the implied one.
    var historyFloor: Revision?
    var newestTimestamp = HybridTimestamp.zero
    /// The row taken last, which the next must follow.
    var last: Position?
    /// What an abort returns to. Nil once the restore is active, or if it was begun by `restoreBegin`.
    var floorsBefore: AppliedState.Floors?

    struct Position: Hashable, Sendable {
        var key: Bytes
        var modRevision: Revision
        var subRevision: UInt32
        var timestamp: HybridTimestamp
        /// Zero after a deletion.
        var createRevision: Revision
        var version: Int64
    }
}

extension AppliedState {
    /// Written only after a `TransactionCommand`.
    static let formatVersion: UInt8 = 7
    /// Written only after a `TransferCommand`.
    private static let formatVersionWithoutTransactions: UInt8 = 6
    /// Written only after a `RestoreCommand`, likewise.
    private static let formatVersionWithoutTransfer: UInt8 = 5
    /// Has no skipped revisions and no floors to roll a restore back to.
    private static let formatVersionWithoutSkips: UInt8 = 4
    /// Has no history floor: written where that is the implied one, also in a restore.
    private static let formatVersionImplyingFloor: UInt8 = 3
    /// Had no alarms.
    private static let oldestFormatVersion: UInt8 = 2

    func encode(group: GroupID) -> Bytes {
        var writer = ByteWriter(reserving: 96)
        let statesTransfer = transfer.sequence > 0 || transactions.isActive
        let newest =
            transactions.isActive ? Self.formatVersion : Self.formatVersionWithoutTransactions
        let statesSkips =
            statesTransfer || !skippedRevisions.isEmpty || restore?.floorsBefore != nil
        let statesFloor =
            statesSkips || historyFloor != impliedHistoryFloor || restore?.historyFloor != nil
        writer.write(
            statesSkips
                ? statesTransfer ? newest : Self.formatVersionWithoutTransfer
                : statesFloor ? Self.formatVersionWithoutSkips : Self.formatVersionImplyingFloor)
        writer.write(keyspace.rawValue)
        writer.writeVarint(appliedIndex.rawValue)
        writer.writeVarint(appliedTerm.rawValue)
        writer.writeVarint(UInt64(bitPattern: revision.rawValue))
        writer.writeVarint(UInt64(bitPattern: compactRevision.rawValue))
        writer.writeTimestamp(newestTimestamp)
        writer.write(digest.value)
        writer.writeVarint(configurationIndex.rawValue)
        writer.writeLengthPrefixed(configuration)
        writer.writeVarint(UInt64(bitPattern: alarms.revision.rawValue))
        writer.write(alarms.active.rawValue)
        if statesFloor {
            writer.writeVarint(UInt64(bitPattern: historyFloor.rawValue))
            writer.write(restore?.historyFloor != nil)
            writer.writeVarint(
                UInt64(bitPattern: (restore?.historyFloor ?? Revision.none).rawValue))
        }
        writer.write(restore?.progress.phase.rawValue ?? 0)
        if let restore { restore.encode(into: &writer) }
        if statesSkips {
            skippedRevisions.encode(into: &writer)
            writer.write(restore?.floorsBefore != nil)
            if let floors = restore?.floorsBefore {
                writer.writeVarint(UInt64(bitPattern: floors.compact.rawValue))
                writer.writeVarint(UInt64(bitPattern: floors.history.rawValue))
            }
        }
        if statesTransfer { transfer.encode(into: &writer) }
        if transactions.isActive { transactions.encode(into: &writer) }
        if let cursor = restore?.progress.cursor, !cursor.isEmpty {
            writer.writeLengthPrefixed(cursor)
        }
        return writer.seal(under: KeyLayout.applied(group))
    }

    init(decoding raw: Bytes, group: GroupID) throws(RecordStoreError) {
        try self.init(decoding: raw, under: KeyLayout.applied(group))
    }

    init(decoding raw: Bytes, under row: Bytes) throws(RecordStoreError) {
        do {
            try self.init(raw, row)
        } catch {
            throw .corruptRow(table: "applied", error)
        }
    }

    private init(_ raw: Bytes, _ row: Bytes) throws(DecodingFailure) {
        var reader = try ByteReader(sealed: raw, under: row)
        let version = try reader.read(UInt8.self, "version")
        guard (Self.oldestFormatVersion...Self.formatVersion).contains(version) else {
            throw .unsupportedVersion(UInt64(version))
        }
        keyspace = KeyspaceID(try reader.read(UInt32.self, "keyspace"))
        appliedIndex = LogIndex(try reader.readVarint("appliedIndex"))
        appliedTerm = Term(try reader.readVarint("appliedTerm"))
        revision = try reader.readRevision("revision")
        compactRevision = try reader.readRevision("compactRevision")
        newestTimestamp = try reader.readTimestamp("newestTimestamp")
        digest = EffectDigest(value: try reader.read(UInt64.self, "digest"))
        configurationIndex = LogIndex(try reader.readVarint("configurationIndex"))
        configuration = Bytes(try reader.readLengthPrefixed("configuration"))
        if version > Self.oldestFormatVersion {
            alarms.revision = try reader.readRevision("alarms.revision")
            alarms.active = AlarmSet(rawValue: try reader.read(UInt8.self, "alarms"))
        }
        historyFloor = impliedHistoryFloor
        var restoredFloor: Revision?
        if version > Self.formatVersionImplyingFloor {
            historyFloor = try reader.readRevision("historyFloor")
            let isStated = try reader.readBool("restore.hasHistoryFloor")
            let stated = try reader.readRevision("restore.historyFloor")
            restoredFloor = isStated ? stated : nil
        }
        let at = reader.offset
        guard let phase = RestoreProgress.Phase(rawValue: try reader.read(UInt8.self, "phase"))
        else { throw .invalid(field: "phase", offset: at) }
        if phase != .none { restore = try RestoreState(phase: phase, decoding: &reader) }
        restore?.historyFloor = restoredFloor
        if version > Self.formatVersionWithoutSkips {
            skippedRevisions = try SkippedRevisions(decoding: &reader)
            if try reader.readBool("restore.hasFloorsBefore") {
                let floors = Floors(
                    compact: try reader.readRevision("restore.compactRevisionBefore"),
                    history: try reader.readRevision("restore.historyFloorBefore"))
                restore?.floorsBefore = floors
            }
        }
        if version > Self.formatVersionWithoutTransfer {
            transfer = try TransferState(decoding: &reader)
        }
        if version > Self.formatVersionWithoutTransactions {
            transactions = try TransactionState(decoding: &reader)
        }
        if phase != .none, reader.remaining > 0 {
            let cursor = Bytes(try reader.readLengthPrefixed("restore.cursor"))
            restore?.progress.cursor = cursor
        }
        try reader.expectEnd()
    }
}

extension RestoreState {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.writeLengthPrefixed(progress.restoreID.utf8)
        writer.writeVarint(progress.nextSequence)
        writer.writeVarint(progress.rowCount)
        writer.writeRaw(progress.digest.bytes)
        writer.writeVarint(UInt64(bitPattern: revision.rawValue))
        writer.writeVarint(UInt64(bitPattern: compactRevision.rawValue))
        writer.writeTimestamp(newestTimestamp)
        writer.write(last != nil)
        guard let last else { return }
        writer.writeLengthPrefixed(last.key)
        writer.writeVarint(UInt64(bitPattern: last.modRevision.rawValue))
        writer.writeVarint(UInt64(last.subRevision))
        writer.writeTimestamp(last.timestamp)
        writer.writeVarint(UInt64(bitPattern: last.createRevision.rawValue))
        writer.writeVarint(UInt64(bitPattern: last.version))
    }

    fileprivate init(
        phase: RestoreProgress.Phase, decoding reader: inout ByteReader
    ) throws(DecodingFailure) {
        let at = reader.offset
        let idBytes = try reader.readLengthPrefixed("restoreID")
        guard let restoreID = String(validating: idBytes, as: UTF8.self) else {
            throw .invalid(field: "restoreID", offset: at)
        }
        let nextSequence = try reader.readVarint("nextSequence")
        let rowCount = try reader.readVarint("rowCount")
        let digestOffset = reader.offset
        let digestBytes = Bytes(try reader.readRaw(count: 16, "restore.digest"))
        guard let digest = LogicalDigest(bytes: digestBytes) else {
            throw .invalid(field: "restore.digest", offset: digestOffset)
        }
        self.init(
            progress: RestoreProgress(
                phase: phase, restoreID: restoreID, nextSequence: nextSequence,
                rowCount: rowCount, digest: digest),
            revision: try reader.readRevision("restore.revision"),
            compactRevision: try reader.readRevision("restore.compactRevision"),
            newestTimestamp: try reader.readTimestamp("restore.newestTimestamp"))
        guard try reader.readBool("restore.hasLast") else { return }
        last = Position(
            key: Bytes(try reader.readLengthPrefixed("last.key")),
            modRevision: try reader.readRevision("last.modRevision"),
            subRevision: UInt32(truncatingIfNeeded: try reader.readVarint("last.subRevision")),
            timestamp: try reader.readTimestamp("last.timestamp"),
            createRevision: try reader.readRevision("last.createRevision"),
            version: Int64(bitPattern: try reader.readVarint("last.version")))
    }
}

extension ByteWriter {
    fileprivate mutating func writeTimestamp(_ timestamp: HybridTimestamp) {
        writeVarint(timestamp.microseconds)
        writeVarint(UInt64(timestamp.logical))
    }
}

extension ByteReader {
    fileprivate mutating func readRevision(
        _ field: StaticStringName
    ) throws(DecodingFailure) -> Revision {
        Revision(Int64(bitPattern: try readVarint(field)))
    }

    fileprivate mutating func readTimestamp(
        _ field: StaticStringName
    ) throws(DecodingFailure) -> HybridTimestamp {
        HybridTimestamp(
            microseconds: try readVarint(field),
            logical: UInt32(truncatingIfNeeded: try readVarint(field)))
    }
}
