import RecordModel
import SpineClient

extension ConnectionOptions {
    /// With a client for each keyspace.
    func run(
        keyspaces: ArraySlice<KeyspaceID>, besides clients: [KeyspaceID: SpineClient] = [:],
        _ body: ([KeyspaceID: SpineClient]) async throws -> Void
    ) async throws {
        guard let keyspace = keyspaces.first else { return try await body(clients) }
        try await run(keyspace: keyspace.name) { client in
            try await run(
                keyspaces: keyspaces.dropFirst(),
                besides: clients.merging([keyspace: client]) { $1 }, body
            )
        }
    }
}
