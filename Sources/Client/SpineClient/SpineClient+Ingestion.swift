import Primitives
import NIOCore
import RPC
import WireProtocol

extension SpineClient {
    /// Sends one part of a restore by ingestion. A call waits for every replica's disk, and the last one for a check of
    /// all the files, so they may take longer than `Settings.timeout`. That limits the retries after a failure.
    package func ingestRestoreRows(_ request: Spine_V1_IngestRestoreRowsRequest)
        async throws(SpineError) -> Spine_V1_IngestRestoreRowsResponse
    {
        let (path, message) = (MethodPath.Recovery.ingestRestoreRows, try encode(request))
        let patience = max(timeout, .seconds(request.digest.isEmpty ? 60 : 1800))
        var (deadline, untried): (ContinuousClock.Instant?, Int) = (nil, endpoints.count)
        while true {
            let response: ByteBuffer
            let index = first
            do throws(RPCClientError) {
                response = try await connection(index).unary(
                    path, message, metadata: metadata, timeout: patience)
            } catch {
                let failure = SpineError(error, endpoint: endpoints[index], .harmless)
                let end = deadline ?? .now + timeout
                guard failure.code == .unavailable || failure.isOverLimit,
                    untried > 0 || .now < end,
                    (try? await Task.sleep(for: .milliseconds(100))) != nil
                else { throw failure }
                (deadline, untried) = (end, untried - 1)
                preferNext(after: index)
                continue
            }
            return try decode(response)
        }
    }
}

extension SpineError {
    /// The user's rate limit has refused the request. A restore brings the backup's default limits with it.
    var isOverLimit: Bool { grpcStatus == 8 && (cause == .notApplied || cause == .userLimit) }
}
