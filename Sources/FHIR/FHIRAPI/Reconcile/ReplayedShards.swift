import Coordination
import FHIRDatabase
import NIOCore
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import Transactions
import WireProtocol

/// The shards of a key-value keyspace, for a replay with transactions across them. If one has moved, the call fails and is
/// repeated.
struct ReplayedShards: Sendable {
    private static let path = MethodPath.trusted("/spine.v1.Groups/Probe")
    private static let writePath = MethodPath.trusted("/spine.v1.Groups/Write")

    let map: ShardMap
    /// Without access control.
    let store: any Store
    let connections: @Sendable (NodeID) -> RPCClient?

    /// They check no credentials, so only the peer port may have them.
    static func trustedMethods(_ store: any Store) -> [String: RPCMethod] {
        [
            path: method { bytes, context in
                let request = try ShardProbe(decoding: bytes)
                var forgotten: UTCTime?
                if let last = request.begins {
                    forgotten = try await ReplayLedger(store: store, context: context) { 0 }.begin(
                        through: last)
                }
                let states = try await store.states(of: request.probes, request.attacks, context)
                return ShardProbe.encode(states, forgottenThrough: forgotten)
            },
            writePath: method { bytes, context in
                let command = try Command(decoding: bytes)
                guard case .write(let batch, nil) = command.body else {
                    throw EtcdError.malformed("the command is not a batch")
                }
                var authored = context
                authored.actor = command.actor
                return TransactionResponse.responded(try await store.write(batch, authored)).encoded
            },
        ]
    }

    static func method(
        _ handle: @escaping @Sendable (Bytes, RequestContext) async throws -> Bytes
    ) -> RPCMethod {
        .unary { message, call, reply in
            Task {
                do {
                    reply.succeed(
                        ByteBuffer(
                            bytes: try await handle(Bytes(buffer: message), try call.request())))
                } catch {
                    reply.fail(RPCStatus(ReconcileService.status(of: error)))
                }
            }
        }
    }

    /// `ReplayLedger.begin` in the shards of these keys.
    func begin(through time: UTCTime, for keys: [Bytes]) async throws -> UTCTime? {
        var (request, forgotten) = (ShardProbe(), [UTCTime]())
        request.begins = time
        for number in Set(keys.map { map.shard(of: $0).number }) {
            if let time = try await send(request, to: number).forgottenThrough {
                forgotten.append(time)
            }
        }
        return forgotten.max()
    }

    func states(of probes: [KeyProbe], _ attacks: [ReplayOptions.Attack]) async throws -> [KeyProbe
        .State]
    {
        try await withThrowingTaskGroup(of: [(Int, KeyProbe.State)].self) { group in
            for (number, indices) in Dictionary(
                grouping: probes.indices, by: { map.shard(of: probes[$0].key).number })
            {
                group.addTask {
                    var request = ShardProbe()
                    (request.probes, request.attacks) = (indices.map { probes[$0] }, attacks)
                    return Array(zip(indices, try await send(request, to: number).states))
                }
            }
            return try await group.reduce([], +).sorted { $0.0 < $1.0 }.map(\.1)
        }
    }

    /// Each shard's versions name their own original revision.
    private struct Authors: GroupTransport {
        let groups: [UInt32: KeyspaceGroups]

        func send(_ call: GroupCall) async -> TransactionResponse {
            await groups[call.group]?.send(call) ?? .unserved
        }
    }

    /// - Parameter author: of one shard's writes.
    func write(_ batch: RecordBatch, by author: (RecordBatch) -> RequestContext) async throws
        -> BatchAnswer
    {
        let division = BatchDivision(batch, map)
        let groups = Authors(
            groups: division.parts.mapValues {
                KeyspaceGroups(map, store: store, connections: connections, author: author($0))
            })
        guard division.parts.count > 1 else {
            return try await write(batch, to: division.decider, as: author(batch).actor)
        }
        switch await groups.run(
            ShardedWrite(batch, division, token: nil, id: .random(at: store.clockMicroseconds)))
        {
        case .responded(let answer): return answer
        case .refused(.changeTooLarge(let limit)):
            return BatchAnswer(revision: .none, timestamp: .zero, outcome: .tooLarge(limit: limit))
        case .refused(.closed), .unavailable: throw NodeError.noLeader
        case .refused(let refusal): throw NodeError.refused(refusal)
        case .unknown: throw NodeError.outcomeUnknown
        }
    }

    private func write(_ batch: RecordBatch, to number: UInt32, as actor: String?) async throws
        -> BatchAnswer
    {
        let command = Command(
            id: ProposalID(node: store.member, incarnation: 0, sequence: 0),
            body: .write(batch, nil), actor: actor)
        let response = try await call(Self.writePath, command.encode(), in: number)
        guard case .responded(let answer) = try TransactionResponse(decoding: response) else {
            throw NodeError.outcomeUnknown
        }
        return answer
    }

    private func send(_ request: ShardProbe, to number: UInt32) async throws -> (
        states: [KeyProbe.State], forgottenThrough: UTCTime?
    ) {
        try request.decode(response: try await call(Self.path, request.encoded, in: number))
    }

    private func call(_ path: String, _ request: Bytes, in number: UInt32) async throws -> Bytes {
        var (members, failure) = ([store.member], KeyspaceRouter.notHere)
        if case .elsewhere(let nodes) = store.location(of: map.keyspace.shard(number)) {
            members = nodes
        }
        let metadata: RPCMetadata = [
            "spine-keyspace": map.keyspace.name, ShardInstruction.shard.rawValue: "\(number)",
        ]
        for member in members.compactMap(connections) {
            do throws(RPCClientError) {
                return Bytes(
                    buffer: try await member.unary(
                        path, ByteBuffer(bytes: request), metadata: metadata, timeout: .seconds(30))
                )
            } catch {
                // A repetition would find the write done, which would then get no audit entry.
                if path == Self.writePath, MemberFailure(error).mayHaveHadEffect {
                    throw NodeError.outcomeUnknown
                }
                failure = EtcdError(
                    14,
                    "spine: shard \(number) of keyspace \(map.keyspace): \(error.status.message)")
            }
        }
        throw failure
    }
}
