import Logging
import Synchronization

/// The memory budget and the connection limits of one process.
package final class ProcessLimits: Sendable {
    package enum ListenerKind: String, Sendable {
        case client, peer, metrics, fhir
    }

    /// `--request-memory-bytes`. The smallest holds the largest request.
    package static let requestMemoryRange = (64 << 20)...(1 << 50)
    package static let requestMemoryDefault = 1 << 30
    /// Memory limit per connection. A connection's own buffers (a frame, a header block, TLS) are
    /// outside the budget.
    private static let memoryPerConnection = 256 << 10

    package let memory: MemoryBudget
    package let descriptors: DescriptorPlan
    private let connectionsMax: Int
    private let made = Mutex<[ConnectionLimiter]>([])

    /// - Parameter memoryBytes: all that the process may use.
    package init(
        requestMemoryBytes: Int = requestMemoryDefault,
        descriptors: DescriptorPlan = DescriptorPlan(), memoryBytes: Int = .max
    ) {
        memory = MemoryBudget(limitBytes: requestMemoryBytes)
        self.descriptors = descriptors
        connectionsMax = memoryBytes / Self.memoryPerConnection
    }

    /// An eighth of the memory limit: a request is copied several times on its way to the log.
    package static func requestMemoryBytes(of memoryBytes: Int) -> Int {
        min(max(memoryBytes / 8, requestMemoryRange.lowerBound), requestMemoryDefault)
    }

    /// All limiters that `makeLimiter` has returned.
    package var limiters: [ConnectionLimiter] { made.withLock { $0 } }

    /// Call once for each listener.
    package func makeLimiter(_ kind: ListenerKind, logger: Logger) -> ConnectionLimiter {
        let limit =
            switch kind {
            case .client: min(descriptors.clientConnections, connectionsMax)
            case .fhir: min(descriptors.fhirConnections, connectionsMax)
            case .peer: descriptors.peerConnections
            case .metrics: descriptors.metricsConnections
            }
        // A peer that was cut off redials and leaves its old connections behind without closing them.
        let limiter = ConnectionLimiter(
            name: kind.rawValue, connectionsMax: limit,
            establishedMax: kind == .peer ? limit * 2 / 3 : nil, logger: logger)
        made.withLock { $0.append(limiter) }
        return limiter
    }
}
