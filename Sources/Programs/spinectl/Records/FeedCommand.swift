import ArgumentParser
import Foundation
import Primitives
import SpineClient

/// RPC: `spine.v1.Records/Feed`. Prints one line for each change.
struct FeedCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "feed", abstract: "Print changes with their transactions, across all shards.",
        discussion: """
            Each change is one line: the ID of its transaction, that transaction's number of \
            changes (- if it wrote to one shard), the revision, PUT, DELETE or EXPUNGE, the key and \
            the value. With -o json it is one JSON object. In a sharded keyspace, some objects also \
            have a position, after which --after resumes.

            The exit codes are those of watch.
            """,
        examples: [
            "spinectl feed --keyspace people patient/ --prefix",
            "spinectl feed --keyspace people '' --prefix --rev 1 -o json",
        ])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var keys: KeySelectionOptions
    @Option(
        help:
            "The first revision to print; 0 prints only new changes. A sharded keyspace takes 0 or 1."
    )
    var rev: Int64 = 0
    @Option(
        help: ArgumentHelp(
            "In a sharded keyspace, resume after this position.", valueName: "position"))
    var after: String?
    @Option(help: "Exit after this many changes, even within a transaction.")
    var count: Int?

    func validate() throws {
        guard rev >= 0 else { throw ValidationError("--rev must not be negative") }
        guard count ?? 1 > 0 else { throw ValidationError("--count must be at least 1") }
        guard let after else { return }
        guard rev == 0 else { throw ValidationError("give --after or --rev, not both") }
        guard Hex.decode(after) != nil else {
            throw ValidationError("--after takes a position that `feed -o json` printed")
        }
    }

    func run() async throws {
        try await connection.run { client in
            try await StreamingOutput.run(output) { try await follow(client, to: $0) }
        }
    }

    private func feed(of client: SpineClient) async throws -> SpineFeed {
        if let position = after.flatMap(Hex.decode) {
            return client.changesAcrossShards(of: keys.selection, from: .after(position))
        }
        // Only a sharded keyspace reports no revision. The server refuses a later start across its shards.
        guard rev <= 1, try await client.retention().revision == 0 else {
            return client.changes(of: keys.selection, from: rev == 0 ? nil : rev)
        }
        return client.changesAcrossShards(of: keys.selection, from: rev == 0 ? .now : .beginning)
    }

    private func follow(_ client: SpineClient, to stream: StreamingOutput) async throws {
        var printed = 0
        for try await batch in try await feed(of: client) {
            for (index, change) in batch.changes.enumerated() {
                var line = ChangeOutput(change)
                if index == batch.changes.count - 1, !batch.position.isEmpty {
                    line.position = Hex.encode(batch.position)
                }
                try await stream.print(row: line.row, json: line)
                printed += 1
                if printed == count { return }
            }
        }
    }
}

private struct ChangeOutput: Encodable {
    var transaction: String?
    var transactionChanges: Int?
    var type: String
    var revision: Int64
    var key: Data
    /// nil for a deletion.
    var record: RecordOutput?
    var actor: String?
    var position: String?

    init(_ change: SpineChange) {
        switch change.version {
        case .put(let put): (type, revision, record) = ("put", put.modRevision, RecordOutput(put))
        case .deletion(let deletedAt):
            (type, revision) = (change.isExpunge ? "expunge" : "delete", deletedAt)
        }
        key = Data(change.key)
        transaction = change.transaction?.id
        transactionChanges = change.transaction?.changeCount
        actor = change.actor
    }

    var row: [String] {
        let cells: [String] = [
            transaction ?? "-", transactionChanges.map { "\($0)" } ?? "-", "\(revision)",
            type.uppercased(), display([UInt8](key)),
        ]
        return cells + (record.map { [display($0.record.value)] } ?? [])
    }
}
