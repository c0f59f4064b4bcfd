import AccessControl
import NIOCore
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import Threading
import Transactions
import Transfers
import WireProtocol

/// One sharded keyspace, reached over the peer port.
struct ShardClient: Sendable {
    private static let timeout: Duration = .seconds(10)

    /// Without access control.
    let store: any Store
    let connections: @Sendable (NodeID) -> RPCClient?
    let keyspace: KeyspaceID
    /// Whether a blocking call may begin.
    var isWanted: @Sendable () -> Bool = { true }
    /// Asked before each blocking call that copies rows.
    var budget: CopyBudget?

    /// Tries each member that serves the shard once.
    func call(_ request: TransferRequest, _ number: UInt32, timeout: Duration = Self.timeout)
        async throws -> TransferPage
    {
        let nodes: [NodeID] =
            switch store.location(of: keyspace.shard(number)) {
            case .here: [store.member]
            case .elsewhere(let nodes): nodes
            case .unknown: []
            }
        let message = ByteBuffer(
            bytes: try Spine_V1_TransferMessage(request.encoded).serializedBytes() as Bytes)
        let metadata: RPCMetadata = [
            "spine-keyspace": keyspace.name, ShardInstruction.shard.rawValue: "\(number)",
        ]
        let outcome = await Failover.run(over: nodes.compactMap(connections)) {
            client throws(RPCClientError) in
            try await client.unary(
                MethodPath.trusted(request.path), message, metadata: metadata, timeout: timeout)
        } decide: {
            FailoverPolicy.transfer.step(after: MemberFailure($0))
        }
        switch outcome {
        case .served(let response):
            return try TransferPage(
                decoding: Bytes(
                    try Spine_V1_TransferMessage(serializedBytes: Array(buffer: response)).encoded))
        case .failed(let error) where MemberFailure(error).cause == .noSpace:
            throw TransferFailure("the NOSPACE alarm is raised; see `spinectl alarm list`")
        case .failed(let error): throw TransferFailure("shard \(number): \(error.status.message)")
        case .unserved(let errors):
            let reason = errors.last?.status.message ?? KeyspaceRouter.notHere.message
            throw Unavailable(description: "shard \(number): \(reason)")
        }
    }

    struct Unavailable: Error, CustomStringConvertible {
        var description: String
    }
}

extension ShardClient: ShardCluster {
    private struct Party: TransferParty {
        /// Enough for an election, or for a new group to open.
        static let patience: Duration = .seconds(5)

        let client: ShardClient
        let number: UInt32

        func call(_ request: TransferRequest) throws -> TransferPage {
            try waitFor {
                if case .apply(let command) = request, case .copy(let rows, _, _) = command.step {
                    try await client.budget?.spend(rows.count)
                }
                let deadline = ContinuousClock.now + Self.patience
                while true {
                    guard client.isWanted() else { throw CancellationError() }
                    do { return try await client.call(request, number) } catch let error
                        as Unavailable
                    {
                        guard ContinuousClock.now < deadline else { throw error }
                    }
                    try await Task.sleep(for: .milliseconds(50))
                }
            }
        }
    }

    func shard(_ number: UInt32) -> any TransferParty { Party(client: self, number: number) }

    func send(_ call: GroupCall) throws -> TransactionResponse {
        guard let map = store.shards(of: keyspace), isWanted() else { throw CancellationError() }
        return try waitFor {
            await KeyspaceGroups(map, store: store, connections: connections).send(call)
        }
    }

    func map() throws -> ShardMap? {
        try waitFor {
            try await store.keyspaces(linearizable: true, .system).get().shardMap(of: keyspace)
        }
    }

    func replace(_ old: ShardMap, with new: ShardMap) throws -> Bool {
        guard
            case .failure(let error) = try waitFor({
                await store.change(.replace(old, with: new), .system)
            })
        else {
            return true
        }
        guard error == .shardMapChanged else { throw Unavailable(description: error.message) }
        return false
    }
}
