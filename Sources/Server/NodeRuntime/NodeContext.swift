import StoreAPI
import Logging
import Primitives
import Synchronization
import Threading

/// The member's identity and settings, and the facilities that every component of a node uses.
final class NodeContext: Sendable {
    let configuration: NodeConfiguration
    let origin: ClusterOrigin
    let id: NodeID
    let incarnation: UInt64
    let logger: Logger
    let metrics = NodeMetrics()
    let board = StatusBoard()
    let conditions = ConditionBoard()
    let mailboxes: Mailboxes
    let decisions = DecisionLog()
    let stores: KeyspaceRegistry
    let loopReads: LoopReads
    /// How long a request may take.
    let requestTimeout: Duration
    let requestNanoseconds: UInt64
    /// Ends the process. See `Node.open`.
    let fatal: @Sendable (String) -> Void
    private let stopping = Atomic(false)

    init(
        configuration: NodeConfiguration, origin: ClusterOrigin, incarnation: UInt64,
        stores: KeyspaceRegistry, logger: Logger, fatal: @escaping @Sendable (String) -> Void
    ) {
        self.configuration = configuration
        self.origin = origin
        self.incarnation = incarnation
        self.stores = stores
        self.logger = logger
        self.fatal = fatal
        id = origin.node
        mailboxes = Mailboxes(configuration.pools)
        loopReads = LoopReads(stores: stores, pool: mailboxes.reads)
        requestTimeout = configuration.requestPatience + configuration.electionTimeout * 2
        requestNanoseconds = requestTimeout.nanoseconds
    }

    /// The deadline of a request that arrives now, in `enduringNanoseconds`, the clock of consensus.
    var requestDeadline: UInt64 { enduringNanoseconds() + requestNanoseconds }

    var isStopping: Bool { stopping.load(ordering: .relaxed) }

    /// - Returns: false if the node was stopping already.
    func beginStopping() -> Bool { !stopping.exchange(true, ordering: .acquiringAndReleasing) }
}

/// A part of a node. It owns its state, and is given the other components that it calls.
protocol NodeComponent: Sendable {
    var context: NodeContext { get }
}

extension NodeComponent {
    var configuration: NodeConfiguration { context.configuration }
    var id: NodeID { context.id }
    var logger: Logger { context.logger }
    var metrics: NodeMetrics { context.metrics }
    var board: StatusBoard { context.board }
    var mailboxes: Mailboxes { context.mailboxes }
    var stores: KeyspaceRegistry { context.stores }
}

extension Duration {
    /// Of a duration that is not negative and below 500 years.
    var nanoseconds: UInt64 {
        let (seconds, attoseconds) = components
        return UInt64(seconds) * 1_000_000_000 + UInt64(attoseconds / 1_000_000_000)
    }
}
