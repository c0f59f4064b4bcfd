import ArgumentParser
import Foundation
import Logging
import NIOCore
import NodeRuntime

/// The sizes of the thread pools and caches, which follow the machine unless they are given.
struct MachineOptions: ParsableArguments {
    @Option(
        help:
            "The number of cores to size the thread pools for. (default: $SPINED_CORES, or those that the cgroup allows)"
    )
    var cores: Int?
    @Option(
        help:
            "Bytes of memory to size the cache, the requests, the connections and the thread pools for. (default: $SPINED_MEMORY_BYTES; at most the machine's memory and the cgroup's limit)"
    )
    var memoryBytes: Int?
    @Option(
        help:
            "Bytes of memory for RocksDB's block cache and write buffers. (default: a quarter of --memory-bytes)"
    )
    var cacheBytes: Int?
    @Option(
        help:
            "Bytes of one write buffer. Together they take at most half of --cache-bytes. (default: follows --cache-bytes)"
    )
    var memtableBytes: Int?
    @Option(
        help:
            "Maximum number of reads that can wait for the disk at once. (default: 8 for each core, from 64 to 256)"
    )
    var readThreads: Int?
    @Option(
        help:
            "Threads for long reads, and as many for feeds. (default: half of the cores, from 2 to 16)"
    )
    var scanThreads: Int?
    @Option(
        help:
            "Threads that apply writes. A Raft group uses one of them. (default: one for each core, from 4 to 16)"
    )
    var applyThreads: Int?
    @Option(
        help:
            "Threads that read ahead of the apply threads from a slow disk. (default: 4 for each core, from 32 to 64)"
    )
    var prefetchThreads: Int?
    @Option(help: "Threads for RocksDB's compactions. (default: half of the cores, from 2 to 16)")
    var compactionThreads: Int?
    @Option(help: "Event loops of the client port. (default: half of the cores, from 2 to 16)")
    var grpcLoops: Int?
    @Option(help: "Event loops of the FHIR port. (default: one for each core, up to 64)")
    var fhirLoops: Int?
    @Option(help: "Event loops of the peer port. (default: a quarter of the cores, from 1 to 4)")
    var peerLoops: Int?

    func pools() throws(ConfigurationError) -> PoolSizes {
        let cores = try Self.value(cores, "--cores", or: "SPINED_CORES", in: 1...4_096)
        var sizes = PoolSizes(
            cores: cores ?? System.coreCount, memoryBytes: try memory(),
            descriptors: NodeConfiguration.descriptorsMax)
        func set(_ size: inout Int, _ flag: String, _ given: Int?, upTo limit: Int)
            throws(ConfigurationError)
        {
            size = given ?? size
            try check(flag, size, in: 1...limit)
        }
        // SwiftNIO's own variable sized the FHIR loops before there was a flag.
        let fhirLoops = try Self.value(
            fhirLoops, "--fhir-loops", or: "NIO_SINGLETON_GROUP_LOOP_COUNT", in: 1...1_024)
        sizes.fhirLoops = fhirLoops ?? sizes.fhirLoops
        try set(&sizes.read, "--read-threads", readThreads, upTo: 1_024)
        try set(&sizes.scan, "--scan-threads", scanThreads, upTo: 256)
        try set(&sizes.apply, "--apply-threads", applyThreads, upTo: 256)
        try set(&sizes.prefetch, "--prefetch-threads", prefetchThreads, upTo: 1_024)
        try set(&sizes.compaction, "--compaction-threads", compactionThreads, upTo: 256)
        try set(&sizes.grpcLoops, "--grpc-loops", grpcLoops, upTo: 256)
        try set(&sizes.peerLoops, "--peer-loops", peerLoops, upTo: 256)
        // SwiftNIO ends the process if a loop cannot open its three descriptors. The start needs a few more.
        let loops: Int = sizes.fhirLoops + sizes.grpcLoops + sizes.peerLoops
        let limit = NodeConfiguration.descriptorsMax
        guard 3 * loops + 40 <= limit else {
            throw ConfigurationError(
                "\(loops) event loops do not fit the limit of \(limit) open files: raise it with ulimit -n or LimitNOFILE, or lower --fhir-loops, --grpc-loops and --peer-loops"
            )
        }
        return sizes
    }

    func applyMemory(to configuration: inout NodeConfiguration, logger: Logger)
        throws(ConfigurationError)
    {
        let available = try memory()
        let usual = max(available / 4, 64 << 20)
        configuration.cacheBytes = cacheBytes ?? usual
        try check("--cache-bytes", configuration.cacheBytes, in: NodeConfiguration.cacheBytesRange)
        if let cacheBytes, cacheBytes > available {
            logger.warning(
                "--cache-bytes exceeds this member's memory: the process may be killed as the cache fills",
                metadata: ["cacheBytes": "\(cacheBytes)", "memoryBytes": "\(available)"])
        }
        if let memtableBytes {
            try check("--memtable-bytes", memtableBytes, in: (1 << 20)...(1 << 30))
        }
        configuration.memtableBytes = memtableBytes
    }

    func memory() throws(ConfigurationError) -> Int {
        let given = try Self.value(
            memoryBytes, "--memory-bytes", or: "SPINED_MEMORY_BYTES", in: (1 << 20)...(1 << 50))
        let physical = Int(clamping: ProcessInfo.processInfo.physicalMemory)
        return min(given ?? .max, LimitOptions.cgroupBytes ?? .max, physical)
    }

    private static func value(
        _ given: Int?, _ flag: String, or variable: String, in range: ClosedRange<Int>
    ) throws(ConfigurationError) -> Int? {
        if let given {
            try check(flag, given, in: range)
            return given
        }
        let text = ProcessInfo.processInfo.environment[variable] ?? ""
        // Kubernetes passes 0 for a resource that the pod has not requested.
        if text.isEmpty || text == "0" { return nil }
        guard let value = Int(text) else {
            throw ConfigurationError("\(variable): \"\(text)\" must be a whole number")
        }
        try check(variable, value, in: range)
        return value
    }
}
