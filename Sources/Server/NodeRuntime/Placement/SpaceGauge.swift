import MultiRaft
import Primitives
import ReplicatedLog
import ResourceLimits
import RocksDBEngine
import Synchronization

/// Tells whether this member has the space for a replica that it is copying. A copy stops well before NOSPACE, which
/// would stop the writes of every keyspace. Any thread.
final class SpaceGauge: NodeComponent {
    /// After a copy has run short, the member takes no replica for this long.
    private static let backOff: Duration = .seconds(60)
    /// A `DescriptorPlan` without a limit on tables has at least so many descriptors for them.
    private static let tableFilesMax = 65_536

    let context: NodeContext
    private let storage: NodeStorage
    private let roster: PeerRoster
    private let ranShortAt = Mutex<ContinuousClock.Instant?>(nil)

    init(_ context: NodeContext, storage: NodeStorage, roster: PeerRoster) {
        self.roster = roster
        self.context = context
        self.storage = storage
    }

    /// Within the disks and the quota, beside the snapshots that are being fetched; nil if nothing limits it.
    var growthLeft: UInt64? {
        configuration.spaceWatch.growthLeft(
            disks: storage.directory.reserves.map(\.disk),
            used: UInt64(storage.stateBytes + storage.engine.stagedBytes))
    }

    /// How long the log may grow for other members' copies.
    var retainedLogBytesMax: Int {
        let left = Int(clamping: storage.directory.logReserve.disk?.left ?? 0)
        let tableFiles = configuration.processLimits.descriptors.tableFiles ?? Self.tableFilesMax
        return LogRetention.bytesMax(
            logBytes: storage.log.deviceBytes,
            freeBytes: left - Int(clamping: configuration.spaceWatch.leftToClear),
            spareFiles: tableFiles - storage.engine.tables.count,
            segmentBytes: configuration.logSegmentBytes)
    }

    var isBackingOff: Bool { ranShortAt.withLock { $0.map { .now < $0 + Self.backOff } ?? false } }

    /// Only a move can be given up. A replica that serves must be repaired or catch up, however full the member is.
    func admitsSnapshot(of group: GroupID, bytes: Int) -> Bool {
        roster.placement(of: group)?.replica(on: id)?.state != .joining || admitsCopy(of: bytes)
    }

    /// A restore into a running cluster counts as a copy. One into a new cluster may use all the space.
    func admitsRestore(of group: GroupID, bytes: Int) -> Bool {
        roster.placement(of: group)?.origin == .restoring
            ? admitsCopy(of: bytes) : (growthLeft ?? .max) > bytes
    }

    /// Whether a copy may write these bytes. If not, the back-off begins.
    func admitsCopy(of bytes: Int) -> Bool {
        guard let left = growthLeft else { return true }
        let spare = MemberUsage.spareBytes(
            free: left, used: UInt64(storage.stateBytes),
            keepingPercent: MemberUsage.percentFreeDuringCopy)
        if spare < bytes { ranShortAt.withLock { $0 = .now } }
        return spare >= bytes
    }
}
