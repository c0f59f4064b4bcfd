import Glibc
import NIOCore
import Primitives
import Synchronization
import Threading

struct PoolUsage: Sendable {
    var name: String
    var started: Int
    var busy: Int
    var saturatedNanoseconds: UInt64
}

/// The sizes and the load of the node's thread pools (docs/operations/overload.md, "Threads").
package final class PoolMetrics: NodeComponent {
    let context: NodeContext
    private let startedAt = monotonicNanoseconds()
    /// The CPU clock of each event loop, by its labels.
    private let clocks = Mutex<[String: clockid_t]>([:])

    init(_ context: NodeContext) { self.context = context }

    package func add(_ loops: any EventLoopGroup, as pool: String) {
        for (number, loop) in loops.makeIterator().enumerated() {
            loop.execute { [self] in
                var clock = clockid_t()
                guard pthread_getcpuclockid(pthread_self(), &clock) == 0 else { return }
                clocks.withLock { $0[Self.labels(pool, number)] = clock }
            }
        }
    }

    private static func labels(_ pool: String, _ thread: Int) -> String {
        "pool=\"\(pool)\",thread=\"\(thread)\""
    }

    private var busySeconds: [(labels: String, value: String)] {
        var samples: [(labels: String, value: String)] = []
        for (number, lane) in mailboxes.apply.lanes.enumerated() {
            samples.append(
                (Self.labels("apply", number), "\(Double(lane.busyNanoseconds.value) / 1e9)"))
        }
        for (labels, clock) in clocks.withLock({ $0 }).sorted(by: { $0.key < $1.key }) {
            var time = timespec()
            guard clock_gettime(clock, &time) == 0 else { continue }
            samples.append((labels, "\(Double(time.tv_sec) + Double(time.tv_nsec) / 1e9)"))
        }
        return samples
    }

    /// In Prometheus's text format.
    var text: String {
        let pools = [
            mailboxes.reads.usage, mailboxes.scans.usage, mailboxes.feeds.usage,
            mailboxes.prefetches.usage,
        ]
        func samples(_ value: (PoolUsage) -> String) -> [(labels: String, value: String)] {
            pools.map { ("pool=\"\($0.name)\"", value($0)) }
        }
        let uptime = Double(monotonicNanoseconds() - startedAt) / 1e9
        return MetricLine.text([
            MetricLine(
                name: "spine_uptime_seconds",
                help: "Time since the node started, by the clock that times its pools.",
                type: "gauge", samples: [("", "\(uptime)")]),
            .gauge(
                "spine_cache_limit_bytes", "The value of --cache-bytes in force.",
                configuration.cacheBytes),
            MetricLine(
                name: "spine_pool_threads_max", help: "The size of a thread pool.", type: "gauge",
                samples: configuration.pools.byName.map { ("pool=\"\($0.key)\"", "\($0.value)") }),
            MetricLine(
                name: "spine_pool_threads_started", help: "Threads that a pool has started.",
                type: "gauge", samples: samples { "\($0.started)" }),
            MetricLine(
                name: "spine_pool_threads_busy",
                help: "Threads that are working or waiting for the disk.",
                type: "gauge", samples: samples { "\($0.busy)" }),
            MetricLine(
                name: "spine_pool_saturated_seconds_total",
                help: "Time for which work was queued while all threads of a pool were busy.",
                type: "counter", samples: samples { "\(Double($0.saturatedNanoseconds) / 1e9)" }),
            MetricLine(
                name: "spine_thread_busy_seconds_total",
                help:
                    "Time that an apply thread has spent applying, or the CPU time of an event loop.",
                type: "counter", samples: busySeconds),
        ])
    }
}
