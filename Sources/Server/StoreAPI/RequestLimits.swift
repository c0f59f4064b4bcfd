/// Fixed limits on client requests. Configurable ones are in `StoreLimits`.
package enum RequestLimits {
    /// Keep-alives on one stream without an answer yet: beyond it the stream is not read.
    package static let keepAlivesPerStream = 256
    /// Bytes of one command: one log entry.
    package static let commandBytes = 32 << 20
    /// Bytes of one request: such a command, and what is around it.
    package static let requestBytes = commandBytes + (1 << 20)
    /// Keys that all ranges of one transaction that writes may have together (`EtcdService`).
    package static let keysReadByWrites = 100_000
    /// Requests on one watch stream that wait to be answered; above it the stream is not read.
    package static let watchRequests = 128
    /// Messages within a request for records: as many as take some hundred megabytes once decoded.
    package static let nestedMessages = 1 << 20
    /// Operations on one pipeline without an answer, and bytes of what they write: from there on the stream
    /// is not read until half of them are answered. What comes in one message is taken whole.
    package static let pipelineOperations = 1_024
    package static let pipelineBytes = 32 << 20
    /// Operations in one message beyond which the stream ends, rather than say why of each that is refused.
    package static let refusedOperations = 10_000
    /// Calls that wait for a lock or an election, or observe one, at once; another is refused.
    package static let lockWaiters = 4_000
    /// JSON requests that last, such as watches, at once; another is refused. Each may hold some
    /// megabytes that its client has not read.
    package static let gatewayStreams = 256
    /// Other JSON requests that are worked on at once; further ones wait.
    package static let gatewayCalls = 16
    /// Bytes of an answer that is told in JSON; a larger one is refused, and to be asked for page by page.
    package static let gatewayAnswerBytes = 32 << 20
    /// Digests of whole keyspaces (HashKV) that a process works on at once; another is refused.
    package static let concurrentHashes = 2
    /// Bytes of rows that one piece of such a digest reads before other reads have their turn.
    package static let hashPieceBytes = 4 << 20
    /// Recovery points and snapshots for etcd that a node streams at once.
    package static let concurrentSnapshots = 2
    /// What etcd recommends as the largest database.
    package static let etcdSnapshotBytes = 8 << 30
}
