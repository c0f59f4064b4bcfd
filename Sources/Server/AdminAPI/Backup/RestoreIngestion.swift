import AccessControl
import struct Foundation.Data
import MultiRaft
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// One call of `IngestRestoreRows`: passes a part to the replicas, and proposes the log entries before the first part
/// and after the last (docs/formats/ingestion.md). It keeps nothing between calls, so any replica can take the next.
struct RestoreIngestion: Sendable {
    typealias Response = Spine_V1_IngestRestoreRowsResponse
    private typealias Outcome = Result<IngestionReceipt?, EtcdError>

    /// Once a majority has taken a part, the others get as long again, and this much more.
    private static let grace: Duration = .seconds(20)
    /// Attempts to reach a member, a quarter of a second apart. Leaving it out costs a group snapshot.
    private static let callsMax = 12

    let request: Spine_V1_IngestRestoreRowsRequest
    /// With the caller's permissions.
    let store: any Store
    let context: RequestContext
    let archive: ArchiveClient

    private var keyspace: KeyspaceID { context.keyspace }
    private var isLast: Bool { !request.digest.isEmpty }

    func run() async throws(EtcdError) -> Response {
        guard !isLast || request.digest.count == 16 else {
            throw .malformed("a keyspace's digest must have 16 bytes")
        }
        guard request.attempt == 0 else { return try await passOn() }
        store.auditRequest("restore by ingestion", context)
        let progress = try await submit(.stage(restoreID: request.restoreID))
        let holders = try await holders()
        return .with {
            $0.attempt = progress.stagingAttempt?.rawValue ?? 0
            $0.verified = progress.phase != .loading
            $0.members = holders.all.map(\.rawValue)
        }
    }

    private func passOn() async throws(EtcdError) -> Response {
        var response = Response()
        guard
            case .success(let progress) = await archive.store.value(
                .linearizable, RequestContext.system.with(keyspace), { $0.restoreProgress })
        else { throw .noLeader }
        guard progress.restoreID == request.restoreID, progress.phase != .none else {
            throw .precondition("the restore of keyspace \(keyspace) has been aborted or replaced")
        }
        response.verified = progress.phase != .loading
        guard progress.stagingAttempt?.rawValue == request.attempt else { return response }

        let (all, voters) = try await holders()
        let asked = all.filter { request.members.contains($0.rawValue) }
        let outcomes = await stage(on: asked, voters: voters)
        var (took, receipts) = ([NodeID](), Set<IngestionReceipt?>())
        for node in asked {
            switch outcomes[node] ?? .failure(.timedOut) {
            case .success(let receipt):
                took.append(node)
                receipts.insert(receipt)
            case .failure(let error):
                // A member without space could not take a group snapshot either.
                guard error.cause != .noSpace,
                    error.code != RPCStatusCode.invalidArgument.rawValue
                else { throw error }
                response.problems.append("member \(node): \(error.message)")
            }
        }
        guard took.count(where: voters.contains) > voters.count / 2 else { return response }
        if isLast {
            guard receipts.count == 1, case let receipt?? = receipts.first else { return response }
            response.verified =
                try await submit(.adopt(restoreID: request.restoreID, receipt)).phase != .loading
            guard response.verified else { return response }
        }
        (response.attempt, response.members) = (request.attempt, took.map(\.rawValue))
        return response
    }

    private func holders() async throws(EtcdError) -> (all: [NodeID], voters: [NodeID]) {
        guard
            case .success(let report) = await archive.store.keyspaces(
                linearizable: request.attempt == 0 || isLast, .system)
        else { throw .noLeader }
        guard keyspace.isPlaced else {
            let members = report.membership.members.filter { !$0.isStorage }
            return (members.map(\.node), members.filter { $0.role != .learner }.map(\.node))
        }
        guard let placement = report.placements.first(where: { $0.group == keyspace.group }) else {
            throw .unknownKeyspace(keyspace.name)
        }
        return (placement.nodes(.serving, .joining, .leaving), placement.nodes(.serving))
    }

    private func submit(_ command: RestoreCommand) async throws(EtcdError) -> RestoreProgress {
        switch await store.submit(.restore(command), context).map(\.result) {
        case .success(.success(.restore(let progress))): return progress
        case .success(.success): preconditionFailure("a restore step has another kind of result")
        case .success(.failure(let refusal)): throw EtcdError(refusal)
        case .failure(let error): throw EtcdError(error)
        }
    }

    /// A member that is too slow has no outcome.
    private func stage(on nodes: [NodeID], voters: [NodeID]) async -> [NodeID: Outcome] {
        let began = ContinuousClock.now
        // Not a task group, which would wait for this member's own disk. nil ends the wait.
        let (results, sink) = AsyncStream<(NodeID, Outcome)?>.makeStream()
        var tasks = nodes.map { node in
            Task {
                let outcome = await stage(on: node)
                sink.yield((node, outcome))
            }
        }
        defer { for task in tasks { task.cancel() } }
        var (outcomes, missing) = ([NodeID: Outcome](), voters.count / 2 + 1)
        var iterator = results.makeAsyncIterator()
        while outcomes.count < nodes.count, case let (node, outcome)?? = await iterator.next() {
            outcomes[node] = outcome
            guard case .success = outcome, voters.contains(node) else { continue }
            missing -= 1
            guard missing == 0 else { continue }
            tasks.append(
                Task {
                    try? await Task.sleep(for: began.duration(to: .now) + Self.grace)
                    sink.yield(nil)
                })
        }
        return outcomes
    }

    private func stage(on node: NodeID) async -> Outcome {
        var outcome = await call(node)
        for _ in 1..<Self.callsMax {
            guard case .failure(let error) = outcome,
                error.code == RPCStatusCode.unavailable.rawValue,
                (try? await Task.sleep(for: .milliseconds(250))) != nil
            else { break }
            outcome = await call(node)
        }
        return outcome
    }

    private func call(_ node: NodeID) async -> Outcome {
        guard node != store.member else {
            return await archive.store.stage(request, RequestContext.system.with(keyspace))
        }
        guard let client = archive.connections(node) else {
            return .failure(KeyspaceRouter.notHere)
        }
        do {
            let message: [UInt8] = try request.serializedBytes()
            let bytes = try await client.unary(
                MethodPath.Archive.stage, ByteBuffer(bytes: message),
                metadata: ["spine-keyspace": keyspace.name], timeout: .seconds(isLast ? 3600 : 60))
            let response = try Spine_V1_TransferMessage(serializedBytes: Array(buffer: bytes))
            var reader = ByteReader(Bytes(response.encoded))
            return .success(reader.remaining == 0 ? nil : try IngestionReceipt(decoding: &reader))
        } catch let error as RPCClientError {
            return .failure(
                EtcdError(
                    error.status.code.rawValue, error.status.message, cause: error.status.cause))
        } catch {
            return .failure(.precondition("its response is invalid: \(error)"))
        }
    }
}
