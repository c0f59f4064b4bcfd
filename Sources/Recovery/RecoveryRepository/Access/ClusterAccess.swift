import RecordModel
import SpineClient

/// How the operations of a recovery reach a running cluster.
package protocol ClusterAccess: Sendable {
    /// Of one call, in seconds.
    var timeout: Double { get set }
    /// The same cluster, with clients whose writes are a revert's.
    var reverting: Self { get }

    /// Calls `body` with a client, and closes it. A `SpineError` may be reported and replaced by another error, so
    /// catch it inside `body`.
    func run<Value>(keyspace: String?, _ body: (SpineClient) async throws -> Value) async throws
        -> Value

    /// The caller closes the client.
    ///
    /// - Parameter credentials: nil for the operator's own.
    func client(keyspace: String, as credentials: SpineClient.Credentials?) throws -> SpineClient

    /// Later clients log in with these.
    func logIn(with credentials: SpineClient.Credentials)

    /// A task for each critical finding about the quorum, the alarms or the keyspaces.
    func healthTasks() async throws -> [String]
}

extension ClusterAccess {
    /// With a client for each keyspace.
    package func run<Value>(
        keyspaces: ArraySlice<KeyspaceID>, besides clients: [KeyspaceID: SpineClient] = [:],
        _ body: ([KeyspaceID: SpineClient]) async throws -> Value
    ) async throws -> Value {
        guard let keyspace = keyspaces.first else { return try await body(clients) }
        return try await run(keyspace: keyspace.name) { client in
            try await run(
                keyspaces: keyspaces.dropFirst(),
                besides: clients.merging([keyspace: client]) { $1 }, body
            )
        }
    }
}
