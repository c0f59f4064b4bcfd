import RPC
import SwiftProtobuf

/// For tools that examine one member at a time.
extension SpineClient {
    /// The parts of an endpoint. For a Unix socket, `host` is its path and `port` is 0.
    package static func address(of endpoint: String) throws(SpineError) -> (
        host: String, port: Int, isSecure: Bool?
    ) {
        let parsed = try Endpoint(endpoint)
        return (parsed.host, parsed.port, parsed.isSecure)
    }

    /// One read-only request to the first endpoint, without failover or retries.
    package func inspect<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ type: Response.Type,
        timeout: Duration
    ) async throws(SpineError) -> Response {
        let (connection, bytes) = (connection(0), try encode(request))
        do throws(RPCClientError) {
            let response = try await connection.unary(
                path, bytes, metadata: [:], timeout: timeout)
            guard let message: Response = try? decode(response) else {
                throw RPCClientError(
                    status: RPCStatus(.internalError, "not a \(Response.protoMessageName)"),
                    wasSent: true)
            }
            return message
        } catch {
            throw SpineError(error, endpoint: connection.endpoint, .harmless)
        }
    }
}
