import ArgumentParser
import Foundation
import SpineClient

/// RPC: `spine.v1.Records/Query`, page by page. Prints the records found, all of one revision.
struct QueryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "query", abstract: "Find records by their index terms.",
        discussion: """
            Each TERM is NAME=VALUE, NAME^=PREFIX, NAME>=VALUE or NAME<VALUE; a record must \
            satisfy all. Put the most selective term first.
            """,
        examples: ["spinectl query status=open ward^=leeds"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "At most this many records; 0 is no limit.")
    var limit = 0
    @Option(help: "As of this revision; 0 is the newest.")
    var rev: Int64 = 0
    @Option(
        help: ArgumentHelp("Read at this snapshot from `read-snapshot open`.", valueName: "token"),
        transform: SnapshotToken.argument)
    var snapshot: SnapshotToken?
    @Flag(help: "Leave the values out.")
    var keysOnly = false
    @Argument(help: "The terms that a record must match.")
    var terms: [String]

    func validate() throws {
        guard limit >= 0, rev >= 0 else {
            throw ValidationError("--limit and --rev must not be negative")
        }
        guard snapshot == nil || rev == 0 else {
            throw ValidationError("give --snapshot or --rev, not both")
        }
        _ = try matches()
    }

    func run() async throws {
        var query = SpineQuery(try matches().map { [$0] }, at: rev == 0 ? nil : rev)
        query.parts = keysOnly ? .terms : .everything
        if limit > 0 { query.pageSize = min(limit, 1_000) }
        try await connection.run { [query] client in
            var found: [SpineRecord] = []
            let held = snapshot.map { client.snapshot(token: $0.bytes) }
            for try await record in held?.records(query) ?? client.records(query) {
                found.append(record)
                if found.count == limit { break }
            }
            try output.print(
                columns: KeyValueOutput.columns + ["TERMS"],
                rows: found.map { KeyValueOutput.row($0.keyValue) + [display($0.terms)] },
                json: found.map(RecordOutput.init))
        }
    }

    private func matches() throws -> [SpineTermMatch] {
        try terms.map { text in
            for (symbol, make) in Self.forms {
                guard let found = text.range(of: symbol), found.lowerBound > text.startIndex else {
                    continue
                }
                let name = text[..<found.lowerBound]
                // An earlier sign of another form belongs to that one.
                guard !name.contains(where: { "=<>^".contains($0) }) else { continue }
                return make(String(name), String(text[found.upperBound...]))
            }
            throw ValidationError(
                "\(text): expected NAME=VALUE, NAME^=PREFIX, NAME>=VALUE or NAME<VALUE")
        }
    }

    private static let forms: [(String, @Sendable (String, String) -> SpineTermMatch)] = [
        ("^=", { .prefix($0, $1) }), (">=", { .range($0, from: $1, to: nil) }),
        ("=", { .exact($0, $1) }), ("<", { .range($0, from: "", to: $1) }),
    ]
}

private func display(_ terms: [SpineTerm]) -> String {
    terms.map { "\(display($0.name))=\(display($0.value))" }.joined(separator: " ")
}
