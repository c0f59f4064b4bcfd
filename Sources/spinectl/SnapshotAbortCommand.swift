import ArgumentParser
import RecordModel
import SpineClient
import WireProtocol

/// RPC: `spine.v1.Recovery/AbortRestore`. Drops the rows of an interrupted restore, so that the
/// affected keyspaces are empty and serve again. Keyspaces that serve are never changed.
struct SnapshotAbortCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "abort",
        abstract: "Abandons an interrupted restore; its keyspaces are empty and serve again.")

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    private struct Aborted: Encodable {
        var name: String
        var manifest: String
        enum CodingKeys: String, CodingKey {
            case name
            case manifest = "manifest_sha256"
        }
    }

    func validate() throws { try connection.requireNamedCluster() }

    func run() async throws {
        try await connection.run { client in
            var states: [(name: String, state: RestoreState)] = []
            let names =
                try await client.keyspaces()?.filter { !$0.deleting }.map(\.name)
                ?? KeyspaceID.all.map(\.name)
            for name in names where name != KeyspaceID.system.name {
                states.append((name, try await client.restoreState(keyspace: name)))
            }
            let unfinished = states.filter(\.state.isUnfinished)
            for (name, state) in states
            where state.phase == "active"
                && unfinished.contains(where: { $0.state.restoreID == state.restoreID })
            {
                throw SpineError(
                    code: .refused,
                    message: "keyspace \(name) already serves the restored data; run `snapshot "
                        + "restore` again to finish; nothing was done")
            }
            var aborted: [Aborted] = []
            for (name, state) in unfinished {
                _ = try await client.abortRestore(keyspace: name, restoreID: state.restoreID)
                aborted.append(Aborted(name: name, manifest: state.restoreID))
            }
            try output.print(
                columns: aborted.isEmpty ? [] : ["KEYSPACE", "ABORTED RESTORE"],
                rows: aborted.isEmpty
                    ? [["no restore is in progress"]] : aborted.map { [$0.name, $0.manifest] },
                json: aborted)
        }
    }
}
