import Primitives
import NIOCore
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import WireProtocol

extension ShardedCall {
    /// Each operation becomes a call of its own. The next message is read when few enough are in flight.
    func pipeline(_ requests: TaskStream.Requests, _ writer: RPCStreamWriter) async throws {
        var requests = requests
        try await withThrowingTaskGroup(of: Int.self) { group in
            var (open, openBytes) = (0, 0)
            while let message = await requests.next() {
                let request: Spine_V1_PipelineRequest = try decode(
                    message, .command(.pipelineRequest))
                guard request.operations.count <= RequestLimits.refusedOperations else {
                    throw EtcdError.streamMessageTooMuch
                }
                let bytes = message.readableBytes / max(1, request.operations.count)
                for (place, operation) in request.operations.enumerated() {
                    while open >= RequestLimits.pipelineOperations
                        || openBytes >= RequestLimits.pipelineBytes,
                        let freed = try await group.next()
                    {
                        (open, openBytes) = (open - 1, openBytes - freed)
                    }
                    try await writer.drain()
                    (open, openBytes) = (open + 1, openBytes + bytes)
                    group.addTask {
                        let result = await result(
                            of: operation, isBeyondLimit: place >= RecordLimits.operationsMax)
                        try await writer.drain()
                        writer.write(
                            try Spine_V1_PipelineResponse.with { $0.results = [result] }.buffer())
                        return bytes
                    }
                }
            }
            try await group.waitForAll()
        }
    }

    private func result(of operation: Spine_V1_PipelineOperation, isBeyondLimit: Bool) async
        -> Spine_V1_PipelineResult
    {
        var result = Spine_V1_PipelineResult()
        result.number = operation.number
        let start = NIODeadline.now()
        defer { RequestContext(call, keyspace: keyspace).log(result.result, since: start) }
        do {
            guard !isBeyondLimit else {
                throw EtcdError.limit(
                    """
                    not applied: a message may have at most \(RecordLimits.operationsMax) \
                    operations; send the rest in another message
                    """)
            }
            switch operation.operation {
            case .get(let get):
                result.get = try .init(
                    try await respond(to: MethodPath.Records.get, try get.buffer()))
            case .write(let write):
                result.write = try .init(
                    try await respond(to: MethodPath.Records.write, try write.buffer()))
            case nil:
                throw EtcdError.malformed(
                    "an operation is empty, or this release does not support it")
            }
        } catch {
            let status = Self.status(of: error)
            (result.error.code, result.error.message) = (
                Int32(status.code.rawValue), status.message
            )
            result.error.detail = status.detail ?? ""
            result.error.cause = status.cause?.rawValue ?? ""
        }
        return result
    }
}
