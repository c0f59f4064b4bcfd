import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StorageEngine

// In this kind of run, every group but group 0 is a shard. Shard n is `specs[n - 1]`.
extension World: TransactionHost {
    /// Microseconds until a member gives up a request.
    private static var requestTimeout: UInt64 { 500_000 }

    func beginTransactions() {
        shardMap = TransactionSchema.map(shards: specs.count { $0.machine == .shard })
        transactions = TransactionWorkload(on: self, options, pauseMax: 300_000)
        transactions?.begin()
    }

    var shardLeaders: [(shard: UInt32, process: Int, status: TransactionStatus)] {
        nodes.filter { $0.isUp && $0.pausedUntil <= now }.flatMap { node in
            node.seats.compactMap { seat in
                guard seat.last?.role == .leader,
                    let store = (seat.machine as? RecordMachine)?.store
                else { return nil }
                return (
                    UInt32(seat.group + 1), node.life * nodes.count + node.number,
                    store.transactionStatus
                )
            }
        }
    }

    func after(_ microseconds: UInt64, _ action: @escaping () -> Void) {
        schedule(.action(action), in: microseconds)
    }

    func submit(
        _ body: Command.Body, actor: String?, to shard: UInt32,
        then respond: @escaping (TransactionResponse) -> Void
    ) {
        guard let (node, place) = findNode(Int(shard) - 1) else { return respond(.unserved) }
        let asker = Asker.caller { outcome in
            switch outcome {
            case .answer(.shard(let response)): respond(response)
            case .refused: respond(.unserved)
            case .answer, .unknown: respond(.unknown)
            }
        }
        propose(body, actor: actor, at: node, place, for: asker, patience: Self.requestTimeout)
    }

    func read(_ shard: UInt32, _ body: @escaping (RecordReader?) throws -> Void) {
        guard let (node, place) = findNode(Int(shard) - 1) else { return }
        let token = node.nextSequence
        node.nextSequence += 1
        node.shardReads[token] = body
        let deadline = MonotonicTime(
            nanoseconds: monotonic(node).nanoseconds + Self.requestTimeout * 1_000)
        post(.read(seat: place, token: token, deadline: deadline), to: node)
    }

    /// - Parameter seat: nil if the read has failed.
    func shardReadEnded(_ token: UInt64, _ node: Node, _ seat: Seat?) {
        guard let body = node.shardReads.removeValue(forKey: token) else { return }
        let machine = seat?.machine as? RecordMachine
        do { try body(machine?.isDistrusted == false ? machine?.makeReader() : nil) } catch {
            // An injected fault is an error of the engine.
            guard let seat, case RecordReadFailure.store(.storage(let cause)) = error else {
                return fail("\(TransactionViolation("a read on node \(node.id) failed: \(error)"))")
            }
            machineFailed(node, seat, MachineFailure(.storage(cause)))
        }
    }

    func committedStore(of shard: UInt32) -> RecordStore? { committedShards[Int(shard) - 1] }

    /// Applies the entries to a replica that no fault reaches. Any error there is a bug.
    func noteCommitted(_ entries: [LogEntry], of seat: Seat) {
        guard spec(seat).machine == .shard else { return }
        do {
            let store =
                try committedShards[seat.group]
                ?? RecordStore(engine: MemoryEngine(), group: spec(seat).id, keyspace: .default)
            committedShards[seat.group] = store
            let fresh = entries.filter { $0.index > store.appliedIndex }
            if !fresh.isEmpty { _ = try store.apply(fresh) }
        } catch {
            fail(
                "\(TransactionViolation("group \(spec(seat).id) cannot apply a command: \(error)"))"
            )
        }
    }
}
