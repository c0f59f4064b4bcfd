import ArgumentParser
import NodeRuntime
import RecordModel
import ResourceLimits

/// What requests and the disk may hold, and what is compacted without being asked for; etcd's flags where
/// the meaning is the same.
struct LimitOptions: ParsableArguments {
    static let cgroupBytes = CgroupMemory.limitBytes()

    @Option(help: "Operations that one transaction may have.")
    var maxTxnOps = 128
    @Option(help: "Bytes that one request to change keys may have.")
    var maxRequestBytes = 3 * 512 * 1024
    @Option(
        help:
            "Bytes of state above which the alarm NOSPACE is raised and writes stop; 0 for no quota."
    )
    var quotaBackendBytes: Int64 = 0
    @Option(
        help:
            "Bytes of a file that keeps space for the log and for deletions on a full disk; with a quarter more left the alarm NOSPACE is raised, until there is room. 0: neither."
    )
    var diskReserveBytes = 256 << 20
    @Option(
        help:
            "Bytes of memory for records that were read and for those that are not yet in table files. The default is at most a quarter of the cgroup's memory limit."
    )
    var cacheBytes = NodeConfiguration.cacheBytes(cgroupBytes: LimitOptions.cgroupBytes)
    @Option(
        help:
            "Bytes of memory for the requests and responses of all listeners. The default is at most an eighth of the cgroup's memory limit."
    )
    var requestMemoryBytes = ProcessLimits.requestMemoryBytes(cgroupBytes: LimitOptions.cgroupBytes)
    @Flag(
        help:
            "Read records past the kernel's page cache, so that --cache-bytes is all the memory that caches them."
    )
    var directReads = false
    @Option(
        help: "\"periodic\": the retention is a time; \"revision\": a number of revisions.")
    var autoCompactionMode = "periodic"
    @Option(
        help:
            "How much of the past is kept, such as 72h or 1000; a number alone means hours with \"periodic\". 0 compacts nothing."
    )
    var autoCompactionRetention = "0"

    @Option(
        help:
            "How often everything on disk is read to look for damage, and compared with the other members', such as 24h; it takes longer where there is more than the rate allows."
    )
    var corruptCheckTime = "24h"
    @Option(help: "Bytes that this reads in a second at most, on average; 0 reads nothing.")
    var scrubBytesPerSecond = 16 << 20

    @Option(
        help:
            "Keeps the cluster level from rising above this one, so that a rollback stays possible (see spinectl upgrade)."
    )
    var maxClusterLevel = Int(ClusterLevel.latest.rawValue)

    func apply(to configuration: inout NodeConfiguration) throws(ConfigurationError) {
        try check("--max-cluster-level", maxClusterLevel, in: 1...Int(ClusterLevel.latest.rawValue))
        configuration.levelMax = ClusterLevel(UInt16(maxClusterLevel))
        try check("--max-txn-ops", maxTxnOps, in: 1...NodeConfiguration.txnOperationsLimit)
        try check("--max-request-bytes", maxRequestBytes, in: 1...NodeConfiguration.recordBytesMax)
        try check("--disk-reserve-bytes", diskReserveBytes, in: 0...(1 << 50))
        try check("--cache-bytes", cacheBytes, in: NodeConfiguration.cacheBytesRange)
        try check(
            "--request-memory-bytes", requestMemoryBytes, in: ProcessLimits.requestMemoryRange)
        configuration.cacheBytes = cacheBytes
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
                "--corrupt-check-time: \"\(corruptCheckTime)\" must be a duration such as 1h or 90m, "
                    + "from 1s on")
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
