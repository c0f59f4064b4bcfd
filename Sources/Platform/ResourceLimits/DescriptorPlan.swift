/// Divides the process's file descriptors (RLIMIT_NOFILE) so that connections can never take those
/// that storage needs.
package struct DescriptorPlan: Equatable, Sendable {
    /// The number of listeners of each kind.
    package struct Listeners: Sendable {
        package var client: Int
        package var peer: Int
        package var metrics: Int
        package var fhir: Int

        package init(client: Int, peer: Int, metrics: Int, fhir: Int) {
            self.client = client
            self.peer = peer
            self.metrics = metrics
            self.fhir = fhir
        }
    }

    // Connections of each listener.
    package var clientConnections = 10_000
    package var fhirConnections = 4_096
    package var peerConnections = 512
    package var metricsConnections = 256
    /// RocksDB's `max_open_files`. Nil: there are enough descriptors to keep every table open.
    package var tableFiles: Int?
    /// How many more descriptors the smallest plan needs than the limit allows.
    package var missingDescriptors = 0

    /// Standard streams, lock files, connections to peers and within the process, and files that are
    /// open briefly, such as those of flushes, compactions and group snapshots.
    private static let miscellaneous = 40
    /// epoll, eventfd and timerfd.
    private static let perEventLoop = 3
    /// RocksDB keeps ten of `max_open_files` for other files and divides the rest among 64 cache
    /// shards, rounding up. Only ten plus a multiple of 64 is therefore an exact bound.
    private static let tableShards = 64
    private static let nonTableFiles = 10
    /// With this many, 4 TiB of tables can stay open.
    private static let tableFilesUnbounded = 65_536
    /// Three connections from each of six other members, and some for handshakes.
    private static let peerConnectionsMin = 30
    private static let connectionsMin = 4

    /// The plan without a limit on descriptors.
    package init() {}

    package init(descriptors: Int, listeners: Listeners, eventLoops: Int, logSegments: Int) {
        let listenerCount = listeners.client + listeners.peer + listeners.metrics + listeners.fhir
        // A very long log must not leave clients without connections: the shortfall is reported.
        let forLog = min(logSegments, descriptors / 2)
        var free =
            descriptors - Self.miscellaneous - Self.perEventLoop * eventLoops - forLog
            - AcceptThrottle.overheadDescriptors * listenerCount
        let tableFilesMin = Self.nonTableFiles + Self.tableShards
        let forTables = max(tableFilesMin, free / 3)
        free -= forTables

        /// Shares `wanted` descriptors among the listeners of one kind.
        func take(_ wanted: Int, among count: Int, each range: ClosedRange<Int>) -> Int {
            let each = min(max(wanted / max(count, 1), range.lowerBound), range.upperBound)
            free -= each * count
            return each
        }
        let least = Self.connectionsMin
        peerConnections = take(
            free / 8, among: listeners.peer, each: Self.peerConnectionsMin...peerConnections)
        metricsConnections = take(
            free / 16, among: listeners.metrics, each: least...metricsConnections)
        fhirConnections = take(free / 3, among: listeners.fhir, each: least...fhirConnections)
        clientConnections = take(free, among: listeners.client, each: least...clientConnections)

        missingDescriptors = max(0, -free) + logSegments - forLog
        let tables = forTables + max(0, free) - Self.nonTableFiles
        if tables < Self.tableFilesUnbounded {
            tableFiles = Self.nonTableFiles + tables - tables % Self.tableShards
        }
    }
}
