import RecordModel
import RecordStore

/// A simulated cluster with one sharded keyspace, on which a `TransactionWorkload` runs.
protocol TransactionHost: AnyObject {
    /// Microseconds of virtual time.
    var now: UInt64 { get }
    var shardMap: ShardMap { get }
    var isHurting: Bool { get }
    /// Clients may begin requests.
    var isWorking: Bool { get }
    var report: Report { get set }
    var trace: Trace { get set }
    /// The replicas that believe they lead. `process` changes with each restart.
    var shardLeaders: [(shard: UInt32, process: Int, status: TransactionStatus)] { get }

    func after(_ microseconds: UInt64, _ action: @escaping () -> Void)
    /// Responds at most once.
    func submit(
        _ body: Command.Body, actor: String?, to shard: UInt32,
        then respond: @escaping (TransactionResponse) -> Void)
    /// A linearizable read. The body runs at most once, with nil if the read failed.
    func read(_ shard: UInt32, _ body: @escaping (RecordReader?) throws -> Void)
    /// The shard's committed state, for the checks alone.
    func committedStore(of shard: UInt32) -> RecordStore?
    func fail(_ what: String)
}

extension TransactionResponse {
    /// A batch in one group gives `responded`.
    init(applied result: Result<CommandResult, CommandRefusal>) {
        switch result {
        case .success(.transaction(let response)): self = response
        case .success(.write(let answer)): self = .responded(answer)
        case .success: self = .done
        case .failure(let refusal): self = .refused(refusal)
        }
    }
}
