import NIOCore
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// One unary call.
package struct ServiceCall: Sendable {
    let reply: RPCReply
    let rpc: RPCCallContext

    package var metadata: RPCMetadata { rpc.metadata }

    package func instruction(_ name: ShardInstruction) -> String? { rpc.instruction(name) }

    package func context(_ keyspace: KeyspaceID) -> RequestContext {
        var context = RequestContext(rpc, keyspace: keyspace)
        if let fields = instruction(.moment)?.split(separator: ",") {
            context.moment = fields.first.flatMap { UInt64($0) }
            context.momentRevision = fields.dropFirst().first.flatMap { Int64($0) }.map {
                Revision($0)
            }
        }
        return context
    }

    /// The keyspace that the client chose, `default` unless it says otherwise.
    package func keyspace() throws(EtcdError) -> KeyspaceID {
        try metadata.keyspace()
    }

    /// The same for a write: the system keyspace is the cluster's own.
    package func writableKeyspace() throws(EtcdError) -> KeyspaceID {
        let keyspace = try keyspace()
        try keyspace.checkWritable()
        return keyspace
    }

    package func succeed(_ message: some SwiftProtobuf.Message) {
        do {
            let bytes: [UInt8] = try message.serializedBytes()
            reply.succeed(ByteBuffer(bytes: bytes))
        } catch {
            reply.fail(RPCStatus(.internalError, "spine: failed to encode the response"))
        }
    }

    package func succeed(encoded message: ByteBuffer) { reply.succeed(message) }

    package func fail(_ status: RPCStatus) { reply.fail(status) }

    package func fail(_ error: EtcdError) { reply.fail(RPCStatus(error)) }

    package func fail(_ error: NodeError) { fail(EtcdError(error)) }

    /// Responds from a new task. An error of an unknown type becomes a failed precondition.
    package func respond(
        with body: @escaping @Sendable () async throws -> any SwiftProtobuf.Message,
        failed: @escaping @Sendable (EtcdError) -> Void = { _ in }
    ) {
        Task {
            do { succeed(try await body()) } catch {
                let refusal: EtcdError =
                    error as? EtcdError ?? (error as? NodeError).map(EtcdError.init)
                    ?? .precondition("\(error)")
                failed(refusal)
                fail(refusal)
            }
        }
    }

    /// - Returns: nil if the result is an error; the call has then failed with it.
    package func valueOrFail<Value>(_ result: Result<Value, NodeError>) -> Value? {
        switch result {
        case .success(let value): return value
        case .failure(let error):
            fail(error)
            return nil
        }
    }
}

extension KeyspaceID {
    package func checkWritable() throws(EtcdError) {
        if self == .system {
            throw .precondition("keyspace system is read-only for clients; use another keyspace")
        }
    }
}

extension RPCStatus {
    package init(_ error: EtcdError) {
        guard let code = RPCStatusCode(rawValue: error.code) else {
            preconditionFailure("gRPC has no code \(error.code)")
        }
        self.init(code, error.message, detail: error.detail, cause: error.cause)
    }
}
