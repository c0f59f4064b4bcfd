import Logging
import Primitives
import StoreAPI
import Threading

/// What there is on a file system that a member writes to.
struct DiskSpace: Hashable, Sendable {
    /// Bytes that any program may take.
    var free: UInt64
    /// Bytes of this member's reserve.
    var held: UInt64
    /// Whether the file system can hold space for a file. Without, what is free has to do.
    var canHold = true

    var left: UInt64 { free + held }
}

/// Decides when a member has too little room, and when it has enough again. A value: it is told what there is.
///
/// A disk that is full stops the node, and its reads with it. So writes stop before, and the log, the engine's
/// merging and deletions live on the reserve (`SpaceReserve`) until there is room.
struct SpaceWatch: Sendable {
    /// How often a node looks: what clients can write meanwhile is to fit beside the reserve.
    static let interval: Duration = .milliseconds(500)
    /// Bytes by which the reserve grows at a time, so that it does not hold up others' writes.
    static let growthBytes: UInt64 = 32 << 20

    /// Bytes of the whole reserve, of each file system that the member writes to; 0: none.
    var diskReserve: UInt64
    /// Bytes that the state may take; 0: any number (etcd's `--quota-backend-bytes`).
    var quota: UInt64

    enum Verdict: Hashable, Sendable {
        case fine
        case raise(Alarm.Cause)
        /// The alarm that this member raised has lost its cause.
        case clear
    }

    /// Beside the reserve.
    private var margin: UInt64 { diskReserve / 4 }

    /// Bytes, those of the reserve included, that writes leave alone.
    var leftMin: UInt64 { diskReserve + margin }

    /// Likewise, the bytes with which the alarm clears.
    var leftToClear: UInt64 { leftMin + margin }

    /// By how many bytes the state can grow before the alarm; nil if nothing is known to limit it.
    func growthLeft(disks: [DiskSpace?], used: UInt64) -> UInt64? {
        var limits = disks.compactMap { $0.map { $0.left - min($0.left, leftMin) } }
        if quota > 0 { limits.append(quota - min(quota, used)) }
        return limits.min()
    }

    /// - Parameters:
    ///   - disks: each that the member writes to; nil: unknown.
    ///   - used: bytes of the state.
    ///   - alarm: this member's own, of the kind `noSpace`.
    ///   - hasErased: an erased replica has just given back its space.
    ///   - awaitsSpace: a group snapshot does not fit. Every other cause takes precedence.
    func verdict(
        disks: [DiskSpace?], used: UInt64, alarm: Alarm?, hasErased: Bool = false,
        awaitsSpace: Bool = false
    ) -> Verdict {
        if let alarm, alarm.cause != .snapshot {
            if alarm.cause == .quota, hasErased, quota == 0 || used <= quota { return .clear }
            // Otherwise data above the quota is an operator's to look at, as in etcd.
            guard alarm.cause == .disk || alarm.cause == .fullMember, disks.allSatisfy(hasRoomAgain)
            else { return .fine }
            return .clear
        }
        for case let disk? in disks where disk.left < leftMin { return .raise(.disk) }
        if quota > 0, used > quota { return .raise(.quota) }
        if alarm == nil { return awaitsSpace ? .raise(.snapshot) : .fine }
        return awaitsSpace ? .fine : .clear
    }

    /// More than is needed, so that the alarm does not come and go with each write; and the reserve is whole,
    /// for the next time.
    private func hasRoomAgain(_ disk: DiskSpace?) -> Bool {
        guard let disk else { return false }
        return disk.left >= leftToClear && (disk.held >= diskReserve || !disk.canHold)
    }

    /// How long the reserve is to be now: it grows with what is free, and leaves others the margin.
    func reserve(on disk: DiskSpace) -> UInt64 {
        guard disk.canHold else { return disk.held }
        let spare = disk.free > margin ? disk.free - margin : 0
        return min(diskReserve, disk.held + min(spare, Self.growthBytes))
    }
}

/// Applies `SpaceWatch` to this member at each interval: resizes the reserves, and raises and clears NOSPACE.
struct SpaceMonitor: NodeComponent {
    let context: NodeContext
    let alarms: AlarmManager
    let storage: NodeStorage
    let reclaimer: SpaceReclaimer
    let sickness: SicknessMonitor

    /// Until the task is cancelled.
    func run() async {
        let watch = configuration.spaceWatch
        var withoutReserve: Set<SpaceReserve> = []
        while await Ticker.sleep(about: SpaceWatch.interval) {
            let own = alarms.knownAlarms.first { $0.member == id && $0.kind == .noSpace }
            var disks: [DiskSpace?] = []
            for reserve in storage.directory.reserves {
                var disk = reserve.disk
                if withoutReserve.contains(reserve) { disk?.canHold = false }
                if let found = disk, watch.reserve(on: found) != found.held {
                    let (resized, growth) = await resize(reserve, to: watch.reserve(on: found))
                    disk = resized
                    if case .impossible(let errorNumber) = growth {
                        withoutReserve.insert(reserve)
                        disk?.canHold = false
                        logger.warning(
                            """
                            cannot preallocate the disk reserve on this file system; this \
                            member will stop if another program fills the disk
                            """,
                            metadata: [
                                "path": "\(reserve.directory)", "errno": "\(errorNumber)",
                            ])
                    }
                }
                disks.append(disk)
            }
            let freed = reclaimer.freed
            let verdict = watch.verdict(
                disks: disks, used: UInt64(storage.stateBytes), alarm: own, hasErased: freed != nil,
                awaitsSpace: !context.conditions.awaitingSpace.isEmpty)
            sickness.measured(disks, verdict)
            switch verdict {
            case .fine where own?.cause == .disk:
                // A stored alarm with this cause stops the writes of every group.
                await raise(.fullMember)
            case .fine: if let freed { reclaimer.acknowledge(freed) }
            case .raise(.snapshot): await raise(.snapshot)
            case .raise(let found):
                let cause = found == .disk ? .fullMember : found
                let left = disks.map { $0.map { "\($0.free)+\($0.held)" } ?? "unknown" }
                logger.warning(
                    cause == .fullMember
                        ? "no space: this member stores no new data; free disk space"
                        : "no space: writes are refused; free disk space, or raise --quota-backend-bytes",
                    metadata: [
                        "cause": "\(cause)", "free+reserve": "\(left.joined(separator: " "))",
                        "state": "\(storage.stateBytes)",
                    ])
                await raise(cause)
            case .clear:
                logger.notice("enough space is free again")
                _ = await alarms.change(.clear(member: id, .noSpace, raisedBy: own?.cause))
            }
        }
    }

    /// The next interval repeats an attempt that failed.
    private func raise(_ cause: Alarm.Cause) async {
        _ = await alarms.change(.raise(Alarm(member: id, kind: .noSpace, cause: cause)))
    }

    /// - Returns: what there is afterwards.
    private func resize(
        _ reserve: SpaceReserve, to bytes: UInt64
    ) async -> (DiskSpace?, SpaceReserve.Growth) {
        await withCheckedContinuation { continuation in
            // It waits for the disk, so it gets a thread of its own.
            _ = DedicatedThread(name: "spine-reserve") {
                let growth = reserve.resize(to: bytes)
                var disk = reserve.disk
                // With a quota there is less than the file system says.
                if growth == .noSpace { disk?.free = 0 }
                continuation.resume(returning: (disk, growth))
            }
        }
    }
}
