import AdminAPI
import ArgumentParser
import Logging
import NodeRuntime
import RecordModel
import ResourceLimits

/// What requests and the disk may hold, and what is compacted without being asked for; etcd's flags where
/// the meaning is the same.
struct LimitOptions: ParsableArguments {
    static let cgroupBytes = CgroupMemory.limitBytes()

    @Option(help: "Maximum number of operations in a transaction.")
    var maxTxnOps = 128
    @Option(help: "Maximum size of a write request, in bytes.")
    var maxRequestBytes = 3 * 512 * 1024
    @Option(
        help:
            "Storage quota in bytes. Above it, the NOSPACE alarm is raised and writes are refused. 0 means no quota."
    )
    var quotaBackendBytes: Int64 = 0
    @Option(
        help:
            """
            Bytes of disk reserved for the log and for deletions when the disk is full. The \
            NOSPACE alarm is raised while less than a quarter of this is free besides. 0 \
            disables both.
            """
    )
    var diskReserveBytes = 256 << 20
    @Option(
        help:
            "Bytes of memory for the requests and responses of all listeners. (default: an eighth of --memory-bytes, from 64 MiB to 1 GiB)"
    )
    var requestMemoryBytes: Int?
    @Flag(
        help:
            "Read table files with direct I/O, bypassing the kernel's page cache, so that only --cache-bytes caches them."
    )
    var directReads = false
    @Option(
        help:
            "The unit of --auto-compaction-retention: \"periodic\" for a duration, or \"revision\" for a number of revisions."
    )
    var autoCompactionMode = "periodic"
    @Option(
        help:
            """
            How much history automatic compaction keeps, such as 72h or 1000. With \
            \"periodic\", a plain number means hours. 0 disables it.
            """
    )
    var autoCompactionRetention = "0"

    @Option(
        help:
            """
            Interval of the corruption check, which reads all data and compares it with the \
            other members', such as 24h. Its rate limit can make a pass take longer.
            """
    )
    var corruptCheckTime = "24h"
    @Option(
        help:
            "Average read rate limit of the corruption check, in bytes per second. 0 disables the check."
    )
    var scrubBytesPerSecond = 16 << 20
    @Option(
        help:
            "How long an object of the document bucket must be unused before it is deleted. Under 7h, a slow upload can lose its content."
    )
    var documentGrace = "24h"

    @Option(
        help:
            "The highest cluster level to allow, so that a rollback stays possible (see spinectl upgrade)."
    )
    var maxClusterLevel = Int(ClusterLevel.latest.rawValue)

    func documentSchedule(_ configuration: NodeConfiguration, logger: Logger)
        throws(ConfigurationError) -> DocumentKeeper.Schedule
    {
        guard let grace = GoDuration.parse(documentGrace), grace >= .seconds(1) else {
            throw ConfigurationError(
                "--document-grace: \"\(documentGrace)\" must be a duration of at least 1s, such as 24h"
            )
        }
        if grace < .seconds(7 * 3_600) {
            logger.warning("--document-grace is under 7h, so a slow upload can lose its content")
        }
        return DocumentKeeper.Schedule(
            every: configuration.scrubInterval, bytesPerSecond: scrubBytesPerSecond, grace: grace)
    }

    func apply(to configuration: inout NodeConfiguration) throws(ConfigurationError) {
        let levels = Int(ClusterLevel.oldest.rawValue)...Int(ClusterLevel.latest.rawValue)
        guard levels.contains(maxClusterLevel) else {
            throw ConfigurationError(
                "--max-cluster-level: this release runs at levels \(levels.lowerBound) to \(levels.upperBound), "
                    + "not \(maxClusterLevel); remove the flag, or give \(levels.lowerBound) to allow a rollback to release 0.5.0"
            )
        }
        configuration.levelMax = ClusterLevel(UInt16(maxClusterLevel))
        try check("--max-txn-ops", maxTxnOps, in: 1...NodeConfiguration.txnOperationsLimit)
        try check("--max-request-bytes", maxRequestBytes, in: 1...NodeConfiguration.recordBytesMax)
        try check("--disk-reserve-bytes", diskReserveBytes, in: 0...(1 << 50))
        if let bytes = requestMemoryBytes {
            try check("--request-memory-bytes", bytes, in: ProcessLimits.requestMemoryRange)
        }
        configuration.directReads = directReads
        configuration.txnOperationsMax = maxTxnOps
        configuration.requestBytesMax = maxRequestBytes
        // etcd takes a negative one for none, too.
        configuration.quotaBytes = UInt64(max(0, quotaBackendBytes))
        configuration.diskReserveBytes = UInt64(diskReserveBytes)
        try check("--scrub-bytes-per-second", scrubBytesPerSecond, in: 0...(1 << 50))
        configuration.scrubBytesPerSecond = scrubBytesPerSecond
        guard let interval = GoDuration.parse(corruptCheckTime),
            interval >= NodeConfiguration.scrubIntervalMin
        else {
            throw ConfigurationError(
                "--corrupt-check-time: \"\(corruptCheckTime)\" must be a duration of at least "
                    + "1s, such as 1h or 90m")
        }
        configuration.scrubInterval = interval
        configuration.autoCompaction = try AutoCompaction(
            mode: autoCompactionMode, retention: autoCompactionRetention)
    }
}

func check(_ flag: String, _ value: Int, in range: ClosedRange<Int>) throws(ConfigurationError) {
    guard range.contains(value) else {
        throw ConfigurationError(
            "\(flag): \(value) must be from \(range.lowerBound) to \(range.upperBound)")
    }
}
