import Glibc
import Gzip
import Logging
import NIOCore
import RPC
import ResourceLimits
import WireProtocol

extension NodeConfiguration {
    /// The process's limit on open files.
    package static var descriptorsMax: Int {
        var files = rlimit()
        let isKnown = getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &files) == 0
        return isKnown ? Int(clamping: files.rlim_cur) : .max
    }

    /// Takes as many open files as the system allows.
    package static func raiseDescriptorLimit() {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    }

    /// The settings that all RPC listeners of this node have in common.
    package var serverSettings: RPCServerSettings {
        var settings = RPCServerSettings()
        settings.memory = processLimits.memory
        settings.decompressors = ["gzip": { try Gzip.decompress($0, mayGrow: $1) }]
        settings.retryPrefix = EtcdError.notAppliedText + " "
        return settings
    }

    /// Sets `processLimits` from the process's limits on descriptors and memory. Call it after
    /// `logBytesKept`, `cacheBytes` and `pools` are final.
    package mutating func setProcessLimits(
        requestMemoryBytes: Int?, memoryBytes: Int, metricsListeners: Int, fhirListeners: Int,
        logger: Logger
    ) {
        let descriptors = Self.descriptorsMax
        let requestMemoryBytes: Int =
            requestMemoryBytes ?? ProcessLimits.requestMemoryBytes(of: memoryBytes)
        let plan = DescriptorPlan(
            descriptors: descriptors,
            listeners: .init(
                client: clientListeners.count, peer: peerListeners.count,
                metrics: metricsListeners, fhir: fhirListeners),
            eventLoops: pools.grpcLoops + pools.peerLoops
                + (fhirListeners > 0 ? pools.fhirLoops : 0),
            // Every segment stays open. The log grows to four times `logBytesKept` for a slow member.
            logSegments: 4 * (logBytesKept / logSegmentBytes + 1))
        processLimits = ProcessLimits(
            requestMemoryBytes: requestMemoryBytes, descriptors: plan, memoryBytes: memoryBytes)
        logger.info(
            "resource limits",
            metadata: [
                "memoryBytes": "\(memoryBytes)",
                "cacheBytes": "\(cacheBytes)", "requestMemoryBytes": "\(requestMemoryBytes)",
                "descriptors": "\(descriptors)",
                "openTables": "\(plan.tableFiles?.description ?? "all")",
            ])
        var sizes: Logger.Metadata = [:]
        for (name, size) in pools.byName { sizes[name] = "\(size)" }
        logger.info("thread pools", metadata: sizes)
        if plan.missingDescriptors > 0 {
            logger.warning(
                "the limit on open files is too low to reserve descriptors for storage: raise it with ulimit -n or LimitNOFILE",
                metadata: [
                    "limit": "\(descriptors)", "needed": "\(descriptors + plan.missingDescriptors)",
                ])
        }
        if cacheBytes + requestMemoryBytes > memoryBytes / 4 * 3 {
            logger.warning(
                "--cache-bytes and --request-memory-bytes take over three quarters of this member's memory: the process may be killed",
                metadata: ["limit": "\(memoryBytes)"])
        }
    }
}
