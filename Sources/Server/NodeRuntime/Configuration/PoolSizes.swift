/// The number of threads of each kind (docs/operations/overload.md, "Threads").
package struct PoolSizes: Sendable {
    /// Read threads that use a processor at once. The others are for waiting for the disk.
    let running: Int
    package var read: Int
    /// For long reads, and as many again for feeds. Each may gather a response of `AnswerLimits.read`.
    package var scan: Int
    package var apply: Int
    package var prefetch: Int
    package var compaction: Int
    package var grpcLoops: Int
    package var fhirLoops: Int
    package var peerLoops: Int

    /// - Parameters:
    ///   - memoryBytes: limits the threads that each hold a response or a batch.
    ///   - descriptors: limits the event loops, which take three each.
    package init(cores: Int, memoryBytes: Int = .max, descriptors: Int = .max) {
        let (mebibytes, loopsMax) = (memoryBytes >> 20, max(2, descriptors / 128))
        running = max(2, cores)
        read = max(8, min(max(64, 8 * cores), 256, mebibytes / 32))
        scan = max(2, min(cores / 2, 16, mebibytes / 512))
        apply = max(1, min(max(4, cores), 16, mebibytes / 256))
        prefetch = min(read / 2, 64)
        compaction = max(2, min(cores / 2, 16, mebibytes / 512))
        grpcLoops = max(2, min(cores / 2, 16, loopsMax))
        fhirLoops = min(cores, 64, loopsMax)
        peerLoops = max(1, min(cores / 4, 4, loopsMax / 2))
    }

    var byName: KeyValuePairs<String, Int> {
        [
            "read": read, "scan": scan, "feed": scan, "apply": apply, "prefetch": prefetch,
            "compaction": compaction, "grpc": grpcLoops, "fhir": fhirLoops, "peer": peerLoops,
        ]
    }
}
