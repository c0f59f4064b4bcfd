import ArgumentParser
import Primitives
import SpineClient

/// RPC: `spine.v1.Records/History`. Prints the versions of a record, the newest first.
struct HistoryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history",
        abstract: "List a record's versions, authors and deletions.",
        examples: ["spinectl history allergy/9990000018 --limit 10"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "At most this many versions, up to 1000.")
    var limit = 100
    @Option(help: "Versions up to this revision; 0 is the newest.")
    var rev: Int64 = 0
    @Argument(help: "The key.")
    var key: String

    func validate() throws {
        guard 1...1_000 ~= limit, rev >= 0, !key.isEmpty else {
            throw ValidationError(
                "--limit must be 1 to 1000, --rev must not be negative, and KEY must not be empty")
        }
    }

    func run() async throws {
        try await connection.run { client in
            var changes: [SpineChange] = []
            var page: SpineHistoryPage?
            repeat {
                let next = try await client.history(
                    of: Array(key.utf8), upTo: rev == 0 ? nil : rev, limit: limit - changes.count,
                    after: page?.continuation)
                changes += next.changes
                page = next
            } while page?.continuation != nil && changes.count < limit
            // The table of a cluster without authentication keeps its three columns.
            let showsActors = changes.contains { $0.actor != nil || $0.original != nil }
            try output.print(
                columns: ["MODIFIED", "VERSION"] + (showsActors ? ["ACTOR"] : []) + ["VALUE"],
                rows: changes.map { Self.row($0, showsActor: showsActors) },
                json: changes.map(VersionOutput.init), inSnakeCase: true)
        }
    }

    private static func row(_ change: SpineChange, showsActor: Bool) -> [String] {
        var cells =
            switch change.version {
            case .put(let record):
                ["\(record.modRevision)", "\(record.keyValue.version)", display(record.value)]
            case .deletion(let revision):
                ["\(revision)", "-", change.isExpunge ? "(expunged)" : "(deleted)"]
            }
        let original: String? = change.original.map {
            " (replayed from revision \($0.revision) of \(UTCTime(microseconds: $0.microseconds)))"
        }
        if showsActor { cells.insert(printable(change.actor ?? "-") + (original ?? ""), at: 2) }
        return cells
    }
}

private struct VersionOutput: Encodable {
    var record: RecordOutput?
    var deletedAt: Int64?
    var actor: String?
    var expunged: Bool?
    var originalRevision: Int64?
    var originalTime: String?

    init(_ change: SpineChange) {
        switch change.version {
        case .put(let put): record = RecordOutput(put)
        case .deletion(let revision): deletedAt = revision
        }
        actor = change.actor
        originalRevision = change.original?.revision
        originalTime = change.original.map { UTCTime(microseconds: $0.microseconds).description }
        expunged = change.isExpunge ? true : nil
    }
}
