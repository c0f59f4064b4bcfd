import ArgumentParser
import Foundation
import SpineClient

/// RPC: `etcdserverpb.Watch/Watch`. Prints one line for each event.
struct WatchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Print changes to a key or a range as they happen.",
        discussion: """
            Each event is one line: the revision, PUT or DELETE, the key and the value. With -o json \
            it is one JSON object. If a member fails, the watch continues at another endpoint \
            without a gap. In a sharded keyspace, the keys must be in one shard.

            The exit code is 0 after --count events, SIGINT, SIGTERM or a closed pipe. It is 1 if \
            the revision has been compacted, the keyspace is deleted, or no endpoint serves the \
            watch for --timeout.
            """,
        examples: [
            "spinectl watch allergy/ --prefix",
            "spinectl watch allergy/9990000018 --rev 42 --count 1 -o json",
        ])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var keys: KeySelectionOptions
    @Option(help: "The first revision to print; 0 prints only new changes.")
    var rev: Int64 = 0
    @Option(help: "Exit after this many events, even within a revision.")
    var count: Int?
    @Flag(help: "Also print the value that each event replaced.")
    var prevKv = false

    func validate() throws {
        guard rev >= 0 else { throw ValidationError("--rev must not be negative") }
        guard count ?? 1 > 0 else { throw ValidationError("--count must be at least 1") }
        // etcdctl runs the words after `KEY --` as a command. Here one would become the end of a range.
        if keys.rangeEnd != nil, CommandLine.arguments.dropLast().last == "--" {
            throw ValidationError(
                "watch runs no command: pipe its output. For a range, put -- before both keys")
        }
    }

    func run() async throws {
        try await connection.run { client in
            try await StreamingOutput.run(output) { stream in
                try await withThrowingTaskGroup(of: Void.self) { tasks in
                    tasks.addTask { try await follow(client, to: stream) }
                    tasks.addTask { try await client.requireLeaderUntilCancelled() }
                    defer { tasks.cancelAll() }
                    try await tasks.next()
                }
            }
        }
    }

    private func follow(_ client: SpineClient, to stream: StreamingOutput) async throws {
        var (nextRevision, printed) = (rev, 0)
        let watch = client.watch(
            keys.selection, from: rev == 0 ? nil : rev, returningPrevious: prevKv)
        do {
            for try await batch in watch {
                for event in batch.events.map(EventOutput.init) {
                    try await stream.print(row: event.row, json: event)
                    printed += 1
                    if printed == count { return }
                }
                nextRevision = batch.throughRevision + 1
            }
        } catch var error as SpineError where error.isRevisionUnavailable {
            error.message =
                "cannot watch from revision \(nextRevision): \(error.message); read the keys with "
                + "`spinectl get -o json`, and watch from the revision after the one it prints"
            throw error
        }
    }
}

private struct EventOutput: Encodable {
    var type: String
    var revision: Int64
    var key: Data
    /// nil for a deletion.
    var kv: KeyValueOutput?
    var previous: KeyValueOutput?

    init(_ event: WatchEvent) {
        switch event {
        case .put(let new, let old):
            (type, revision, key) = ("put", new.modRevision, Data(new.key))
            kv = KeyValueOutput(new)
            previous = old.map(KeyValueOutput.init)
        case .delete(let deleted, let deletedAt, let old):
            (type, revision, key) = ("delete", deletedAt, Data(deleted))
            previous = old.map(KeyValueOutput.init)
        }
    }

    var row: [String] {
        var cells = ["\(revision)", type.uppercased(), display([UInt8](key))]
        if let kv { cells.append(display([UInt8](kv.value))) }
        if let previous { cells += ["previous", display([UInt8](previous.value))] }
        return cells
    }
}
