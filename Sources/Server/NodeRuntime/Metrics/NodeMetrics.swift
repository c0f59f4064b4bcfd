import Glibc
import Primitives
import Synchronization
import Threading

/// A number that only rises. Any thread.
final class Counter: Sendable {
    private let count = Atomic<Int>(0)
    func add(_ amount: Int = 1) { count.wrappingAdd(amount, ordering: .relaxed) }
    var value: Int { count.load(ordering: .relaxed) }
}

/// A number as it is now. Any thread.
final class Gauge: Sendable {
    private let now = Atomic<Int>(0)
    func set(_ value: Int) { now.store(value, ordering: .relaxed) }
    var value: Int { now.load(ordering: .relaxed) }
}

/// Observations in buckets whose bounds double, as etcd's histograms of seconds have them. Any
/// thread.
final class Histogram: Sendable {
    /// Upper bounds in seconds: 0.125 ms doubled up to about 8 s.
    static let bounds: [Double] = (0..<17).map { 0.000125 * Double(1 << $0) }
    private struct State {
        var buckets = [Int](repeating: 0, count: Histogram.bounds.count + 1)
        var sum = 0.0
    }
    private let state = Mutex(State())

    func observe(nanoseconds: UInt64) {
        let seconds = Double(nanoseconds) / 1e9
        let bucket = Self.bounds.firstIndex { seconds <= $0 } ?? Self.bounds.count
        state.withLock { state in
            state.buckets[bucket] += 1
            state.sum += seconds
        }
    }

    /// By bucket, not cumulative.
    var counts: [Int] { state.withLock { $0.buckets } }

    /// The sum of all observations.
    var seconds: Double { state.withLock { $0.sum } }

    /// The number of observations and their sum, read together.
    var totals: (count: Int, seconds: Double) {
        state.withLock { ($0.buckets.reduce(0, +), $0.sum) }
    }

    /// Prometheus text exposition format 0.0.4.
    func write(name: String, help: String, into text: inout String) {
        let state = state.withLock { $0 }
        MetricLine.histogram(
            name, help, bounds: Self.bounds, [.init(counts: state.buckets, sum: state.sum)]
        ).write(into: &text)
    }
}

/// What a node counts. Names at `/metrics` are etcd's where the meaning is the same.
final class NodeMetrics: Sendable {
    let proposalsFailed = Counter()
    let leaderChanges = Counter()
    let heartbeatDelays = Counter()
    let peerSentBytes = Counter()
    let peerReceivedBytes = Counter()
    let peerFramesDropped = Counter()
    let contractBreaches = Counter()
    let stalls = StallMonitor()
    let logActivity = DiskActivity()
    let readIndexesServed = Counter()
    let readsOnLoop = Counter()
    let readsMovedToPool = Counter()
    let readsBegun = Counter()
    let logSync = Histogram()
    let engineCommit = Histogram()
    let rowsRemoved = Counter()
    /// Bytes of the log's segments.
    let logBytes = Gauge()
    let logRetainedGroups = Gauge()
    // Group snapshots that this node gives to others.
    let snapshotsKept = Gauge()
    let snapshotsSent = Counter()
    let snapshotSentBytes = Counter()
    // Those that it fetches.
    let snapshotsReceiving = Gauge()
    let snapshotsInstalling = Gauge()
    let snapshotReceivedBytes = Counter()
    let snapshotReceiveFailures = Counter()
    let snapshotReceive = Histogram()
    /// For which giving them, taking them and applying what follows them has rested, so that requests go first.
    let snapshotRestNanoseconds = Counter()
    // What is looked for on disk, and among the members (docs/operations/integrity.md).
    let scrubbedBytes = Counter()
    let scrubPasses = Counter()
    /// Seconds since 1970; 0: no pass has ended yet.
    let scrubEndedAt = Gauge()
    let damageFound = Counter()
    let digestsCompared = Counter()
    /// Pieces whose comparison has not ended.
    let piecesCompared = Gauge()
    /// States that were given up.
    let rebuilds = Counter()
    // Set at the end of each turn of consensus.
    let groups = Gauge()
    let groupsAsleep = Gauge()
    let groupsLed = Gauge()
    let groupsQuarantined = Gauge()
    let groupTicks = Gauge()
    let groupWakes = Gauge()
    let peerBatches = Gauge()
    let raftMessages = Gauge()

    init() {}
}
