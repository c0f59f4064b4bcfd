import PeerProtocol
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading
import WireProtocol

/// Starts the lease thread, and passes clients' keep-alives and time-to-live requests to it.
struct LeaseManager: NodeComponent {
    let context: NodeContext
    let proposer: Proposer
    let reads: ReadCoordinator
    let transport: PeerTransport
    let stateGuard: StateGuard

    /// - Parameter clocks: from `leaseClocks`.
    func start(clocks: [GroupID: LeaseClock], firstToken: UInt64, in threads: ThreadGroup) {
        threads.start("spine-leases") {
            LeaseKeeper(environment: environment, clocks: clocks, firstToken: firstToken).run()
        }
    }

    func close() { mailboxes.leases.close() }

    /// Asks the leader about a lease; `completion` is called once, from any thread, and must not block.
    func ask(
        _ kind: LeaseQuestion.Kind, _ lease: LeaseID, in keyspace: KeyspaceID,
        completion: @escaping @Sendable (Result<LeaseReply.Outcome, NodeError>) -> Void
    ) {
        guard !context.isStopping else { return completion(.failure(.stopping)) }
        let request = LeaseRequest(
            group: keyspace.group, lease: lease, kind: kind,
            deadline: monotonicNanoseconds() + context.requestTimeout.nanoseconds,
            completion: completion)
        if !mailboxes.leases.post(.asked(request)) { completion(.failure(.overloaded)) }
    }

    /// The leases of each group as its state stands now, before more is applied.
    func leaseClocks() throws(ConfigurationError) -> [GroupID: LeaseClock] {
        let now = MonotonicTime(nanoseconds: monotonicNanoseconds())
        var clocks: [GroupID: LeaseClock] = [:]
        for (group, store) in stores {
            do throws(RecordStoreError) {
                // The state that is to come brings its leases.
                let leases = store.trust == .distrusted ? [] : try store.leases()
                clocks[group] = LeaseClock(leases: leases, now: now)
            } catch {
                let what = "its leases cannot be read"
                // Another member's state brings them; without one they would never end.
                guard stateGuard.failed(error, in: group, what), stateGuard.hasOtherVoters else {
                    throw ConfigurationError("group \(group): its leases cannot be read: \(error)")
                }
                clocks[group] = LeaseClock(leases: [], now: now)
            }
        }
        return clocks
    }

    private var environment: LeaseKeeper.Environment {
        LeaseKeeper.Environment(
            own: id, mailbox: mailboxes.leases, consensus: mailboxes.consensus,
            patience: configuration.electionTimeout.nanoseconds,
            propose: { [self] command, group, completion in
                proposer.submit(.lease(command), to: KeyspaceID(group: group)) { result in
                    if case .success(let outcome) = result, case .success = outcome.result {
                        completion(true)
                    } else {
                        completion(false)
                    }
                }
            },
            confirm: { [self] group, completion in
                reads.confirm(KeyspaceID(group: group), run: completion)
            },
            send: { [self] traffic, node in transport.send(traffic, to: node) })
    }

    /// etcd's shortest lease: one and a half election timeouts, in whole heartbeats, rounded up to
    /// seconds (`minLeaseTTL`). A shorter one could end before another leader is there to keep it.
    var leaseSecondsMin: Int64 {
        let heartbeat = configuration.heartbeatInterval
        let heartbeats = Int64(configuration.electionTimeout / heartbeat) * 3 / 2
        let nanoseconds = UInt64(heartbeats) * heartbeat.nanoseconds
        return Int64((nanoseconds + 999_999_999) / 1_000_000_000)
    }
}
