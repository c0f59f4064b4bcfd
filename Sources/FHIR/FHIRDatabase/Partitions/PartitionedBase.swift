import Coordination
import FHIRSearch
import Primitives
import RPC
import RecordModel
import Synchronization

/// A partitioned base as one member sees it (docs/decisions/0042-partitioned-fhir-bases.md).
///
/// The member that receives a request authenticates, validates and audits it, whether it has replicas or not. It reads
/// and writes the partitions through `PartitionCall`s.
package final class PartitionedBase: Sendable {
    /// Sends an encoded call to one member.
    package typealias Connection = @Sendable (Bytes) async throws(RPCClientError) -> Bytes

    package enum Location: Sendable {
        /// The records have no access control.
        case here(any RecordService, FHIRCaches)
        case elsewhere([Connection])
        case unavailable(reason: String)
    }

    /// `confirming` is as for `FHIRBaseDirectory`.
    package typealias Locator = @Sendable (_ partition: Int, _ confirming: Bool) async -> Location

    private static let knownMarkersMax = 100_000

    package let incarnation: UInt64
    package let layout: PartitionLayout
    private let locator: Locator
    private let lacksMajority: @Sendable (_ partition: Int) -> Bool
    private let transport: @Sendable () -> any GroupTransport
    let clockLag: @Sendable () -> Int
    /// The name in `ShardMap.movedFrom`.
    package let movedFrom = Mutex<String?>(nil)
    let definitions: DefinitionLease
    package let criteria = CriteriaQueue()
    let links = LinkWatch()
    private let markers = Mutex<Set<Bytes>>([])
    /// By partition, a time that an earlier request of this member has seen it pass.
    let passed = Mutex<[Int: Int]>([:])

    /// - Parameters:
    ///   - definitionLease: how long a member uses its copy of the definitions without asking for changes.
    ///   - clockLag: microseconds by which this member has measured the fastest clock to be ahead of its own.
    package init(
        partitions: Int, incarnation: UInt64, definitionLease: Duration = .milliseconds(250),
        groups: @escaping @Sendable () -> any GroupTransport, locate: @escaping Locator,
        clockLag: @escaping @Sendable () -> Int = { 0 },
        lacksMajority: @escaping @Sendable (_ partition: Int) -> Bool = { _ in false }
    ) {
        (self.incarnation, locator, transport) = (incarnation, locate, groups)
        self.lacksMajority = lacksMajority
        self.clockLag = clockLag
        layout = PartitionLayout(count: partitions)
        definitions = DefinitionLease(lease: definitionLease)
    }

    func locate(_ partition: Int, _ confirming: Bool, for kind: PartitionCallKind? = nil) async
        -> Location
    {
        // A request would wait for a leader in vain, and keep those for other partitions waiting.
        if kind != .witnessedLookups, lacksMajority(partition) {
            return .unavailable(reason: "it has no majority")
        }
        return await locator(partition, confirming)
    }

    /// The partitions by number, with the current `FHIRCaller` as the author of writes.
    package var groups: any GroupTransport { transport() }

    /// Whether this member has seen the marker stored.
    package func knows(marker: Bytes) -> Bool { markers.withLock { $0.contains(marker) } }

    package func stored(markers keys: [Bytes]) {
        markers.withLock { known in
            if known.count > Self.knownMarkersMax { known = [] }
            known.formUnion(keys)
        }
    }
}
