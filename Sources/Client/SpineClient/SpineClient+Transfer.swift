import struct Foundation.Data
import Primitives
import RecordModel
import SwiftProtobuf
import WireProtocol

/// The calls of a mirror (docs/operations/mirror.md).
extension SpineClient {
    package func transfer(_ request: TransferRequest) async throws(SpineError) -> TransferPage {
        guard
            let response = try await callWhereImplemented(
                request.path, Spine_V1_TransferMessage(request.encoded),
                Spine_V1_TransferMessage.self)
        else {
            throw SpineError(
                code: .refused,
                message:
                    "the server cannot take part in a mirror: etcd can only be a source, with --from-etcd"
            )
        }
        guard let page = try? TransferPage(decoding: Bytes(response.encoded)) else {
            throw SpineError(
                code: .protocolViolation,
                message: "the response to a transfer request cannot be decoded")
        }
        return page
    }

    /// A call that changes nothing.
    ///
    /// - Returns: nil if the server does not have the method.
    package func read<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message
    )
        async throws(SpineError) -> Response?
    {
        try await callWhereImplemented(path, request, Response.self)
    }
}
