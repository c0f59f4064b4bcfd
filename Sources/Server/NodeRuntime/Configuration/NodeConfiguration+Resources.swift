import Glibc
import Gzip
import Logging
import NIOCore
import NIOPosix
import RPC
import ResourceLimits
import WireProtocol

extension NodeConfiguration {
    /// A quarter of the cgroup's memory limit, if that is less than the usual default. The memtables
    /// are part of it.
    package static func cacheBytes(cgroupBytes: Int?) -> Int {
        min(max((cgroupBytes ?? .max) / 4, cacheBytesRange.lowerBound), cacheBytesDefault)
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
    /// `logBytesKept` and `cacheBytes` are final.
    ///
    /// - Parameter eventLoops: of the node, without those of the FHIR server.
    package mutating func setProcessLimits(
        requestMemoryBytes: Int, cgroupBytes: Int?, metricsListeners: Int, fhirListeners: Int,
        eventLoops: Int, logger: Logger
    ) {
        var limit = rlimit()
        let isKnown = getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0
        let descriptors = isKnown ? Int(clamping: limit.rlim_cur) : .max
        let plan = DescriptorPlan(
            descriptors: descriptors,
            listeners: .init(
                client: clientListeners.count, peer: peerListeners.count,
                metrics: metricsListeners, fhir: fhirListeners),
            eventLoops: eventLoops
                + (fhirListeners > 0 ? NIOSingletons.groupLoopCountSuggestion : 0),
            // Every segment stays open. The log grows to four times `logBytesKept` for a slow member.
            logSegments: 4 * (logBytesKept / logSegmentBytes + 1))
        processLimits = ProcessLimits(
            requestMemoryBytes: requestMemoryBytes, descriptors: plan, cgroupBytes: cgroupBytes)
        logger.info(
            "resource limits",
            metadata: [
                "cgroupBytes": "\(cgroupBytes?.description ?? "none")",
                "cacheBytes": "\(cacheBytes)", "requestMemoryBytes": "\(requestMemoryBytes)",
                "descriptors": "\(descriptors)",
                "openTables": "\(plan.tableFiles?.description ?? "all")",
            ])
        if plan.missingDescriptors > 0 {
            logger.warning(
                "the limit on open files is too low to reserve descriptors for storage: raise it with ulimit -n or LimitNOFILE",
                metadata: [
                    "limit": "\(descriptors)", "needed": "\(descriptors + plan.missingDescriptors)",
                ])
        }
        if let cgroupBytes, cacheBytes + requestMemoryBytes > cgroupBytes / 4 * 3 {
            logger.warning(
                "--cache-bytes and --request-memory-bytes take over three quarters of the cgroup's memory limit: the process may be killed",
                metadata: ["limit": "\(cgroupBytes)"])
        }
    }
}
