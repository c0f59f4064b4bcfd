import Primitives
import RecordModel
import RecordStore
import SwiftProtobuf
import WireProtocol

/// What a keyspace keeps of its past (docs/records.md, "Retention").
extension RecordsService {
    func retention(
        _ wire: Spine_V1_RetentionRequest, _ call: EtcdService.Call
    ) throws(EtcdError) {
        let keyspace = try call.keyspace()
        node.read(keyspace, linearizable: true) { [node] result in
            switch result {
            case .success(let reader):
                do throws(RecordReadFailure) {
                    var response = Spine_V1_RetentionResponse(try reader.retentionStatus())
                    response.compactRevision = reader.compactRevision.rawValue
                    response.revision = reader.revision.rawValue
                    call.succeed(response)
                } catch {
                    call.fail(node.failed(error, of: reader))
                }
            case .failure(let error): call.fail(error)
            }
        }
    }

    func setRetention(
        _ wire: Spine_V1_SetRetentionRequest, _ call: EtcdService.Call
    ) throws(EtcdError) {
        let retention = try Retention(wire.policy)
        let command = RetentionCommand.set(retention, erasesHistory: wire.erasesHistory)
        try submit(command, named: "retention set", call) { _ in
            Spine_V1_SetRetentionResponse()
        }
    }

    func hold(_ wire: Spine_V1_HoldRequest, _ call: EtcdService.Call) throws(EtcdError) {
        let command = RetentionCommand.hold(
            name: Bytes(wire.name.utf8), revision: try Revision(asked: wire.revision),
            seconds: wire.seconds)
        try submit(command, named: "hold", call) { result -> Spine_V1_HoldResponse in
            guard case .held(let hold) = result else {
                preconditionFailure("a hold was answered as something else")
            }
            var response = Spine_V1_HoldResponse()
            response.hold = Spine_V1_HoldStatus(hold)
            return response
        }
    }

    func releaseHold(
        _ wire: Spine_V1_ReleaseHoldRequest, _ call: EtcdService.Call
    ) throws(EtcdError) {
        try submit(.release(name: Bytes(wire.name.utf8)), named: "hold release", call) { _ in
            Spine_V1_ReleaseHoldResponse()
        }
    }

    private func submit<Response: SwiftProtobuf.Message>(
        _ command: RetentionCommand, named operation: String, _ call: EtcdService.Call,
        _ answer: @escaping @Sendable (CommandResult) -> Response
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        let audit = AuditLog(logger: node.logger)
        audit.requested(operation, in: keyspace, by: call.peer)
        node.submit(.retention(command), to: keyspace) { result in
            switch result {
            case .success(let outcome):
                switch outcome.result {
                case .success(let result): call.succeed(answer(result))
                case .failure(let refusal):
                    let error = EtcdError(reading: refusal)
                    audit.refused(operation, in: keyspace, because: error.message)
                    call.fail(error)
                }
            case .failure(let error): call.fail(error)
            }
        }
    }
}
