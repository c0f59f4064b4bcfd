import SwiftProtobuf
import WireProtocol

extension SpineClient {
    /// Together they outlast an election.
    private static let reconcilePauses: [Duration] = [100, 400, 1_500, 3_000, 5_000].map {
        .milliseconds($0)
    }

    /// Calls a method of `MethodPath.Reconcile` for this client's keyspace, and repeats it after a transient failure.
    package func reconcile<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ type: Response.Type
    ) async throws(SpineError) -> Response {
        var pauses = Self.reconcilePauses[...]
        while true {
            do throws(SpineError) {
                return try await call(path, request, type, repetition: .harmless)
            } catch {
                guard error.code == .unavailable, let pause = pauses.popFirst(),
                    (try? await Task.sleep(for: pause)) != nil
                else { throw error }
            }
        }
    }
}
