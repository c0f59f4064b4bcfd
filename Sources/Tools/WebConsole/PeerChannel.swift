import Diagnosis
import NIOCore
import RPC
import RecordModel
import Surveys
import SwiftProtobuf
import WireProtocol

/// Reaches a member over its peer port, on behalf of the console's user (docs/formats/peer-protocol.md).
package struct PeerChannel: MemberChannel {
    private static let pagePath = "/peer.spine.v1.Status/Page"

    let client: RPCClient
    /// Names the user, whose permissions the member checks.
    let metadata: RPCMetadata
    /// The methods that are not called, each with the reason.
    let withheld: [String: String]

    /// The other side of `get`, for the peer port only.
    package static func methods(serving pages: @escaping HTTP1Handler) -> [String: RPCMethod] {
        let method = RPCMethod.unary { message, _, reply in
            pages(HTTP1Request(method: "GET", path: String(buffer: message))) { page in
                var response = ByteBuffer(integer: UInt16(page.status))
                response.writeImmutableBuffer(page.body)
                reply.succeed(response)
            }
        }
        return [pagePath: method]
    }

    package func ask<Response: Message>(
        _ path: String, _ request: some Message, until deadline: ContinuousClock.Instant
    ) async -> Fact<Response> {
        await call(path, until: deadline) {
            ByteBuffer(bytes: try request.serializedBytes() as [UInt8])
        } decode: {
            try Response(serializedBytes: Array($0.readableBytesView))
        }
    }

    package func get(_ path: String, until deadline: ContinuousClock.Instant) async -> Fact<
        (status: Int, body: String)
    > {
        await call(Self.pagePath, until: deadline) {
            ByteBuffer(string: path)
        } decode: { response in
            var body: ByteBuffer = response
            guard let status: UInt16 = body.readInteger() else {
                throw Unavailable("its response is empty")
            }
            return (status: Int(status), body: String(buffer: body))
        }
    }

    /// - Parameter level: of the cluster. Release 0.5.0 serves no pages to its peers.
    static func withheld(atLevel level: ClusterLevel, mayMonitor: Bool) -> [String: String] {
        var reasons: [String: String] = [:]
        if level < .six { reasons[pagePath] = "the console needs cluster level 6 for them" }
        // A denial would be audited at every refresh.
        if !mayMonitor { reasons[MethodPath.Backup.status] = "the user may not see it" }
        return reasons
    }

    private func call<Value>(
        _ path: String, until deadline: ContinuousClock.Instant, encode: () throws -> ByteBuffer,
        decode: (ByteBuffer) throws -> Value
    ) async -> Fact<Value> {
        if let reason = withheld[path] { return .failure(Unavailable(reason)) }
        do {
            let response: ByteBuffer = try await client.unary(
                path, try encode(), metadata: metadata,
                timeout: max(deadline - .now, .milliseconds(1)))
            return .success(try decode(response))
        } catch let error as RPCClientError {
            return .failure(Unavailable(error.status.message))
        } catch {
            return .failure(error as? Unavailable ?? Unavailable("\(error)"))
        }
    }
}
