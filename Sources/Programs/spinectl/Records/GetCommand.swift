import ArgumentParser
import SpineClient

/// RPC: `etcdserverpb.KV/Range`, or `spine.v1.Records/ReadSnapshot`. Prints the keys found.
struct GetCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Read a key or a range of keys.",
        examples: ["spinectl get allergy/9990000018", "spinectl get allergy/ --prefix --limit 10"])

    enum Order: String, ExpressibleByArgument, CaseIterable { case ascend, descend }
    enum Target: String, ExpressibleByArgument, CaseIterable {
        case key, version, create, modify, value
    }

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var keys: KeySelectionOptions
    @Option(help: "At most this many keys; 0 is no limit.")
    var limit: Int64 = 0
    @Option(help: "As of this revision; 0 is the newest.")
    var rev: Int64 = 0
    @Option(
        help: ArgumentHelp("Read at this snapshot from `read-snapshot open`.", valueName: "token"),
        transform: SnapshotToken.argument)
    var snapshot: SnapshotToken?
    @Option(help: "ascend or descend.")
    var order: Order?
    @Option(help: "key, version, create, modify or value.")
    var sortBy = Target.key
    @Flag(help: "Leave the values out.")
    var keysOnly = false
    @Flag(help: "Print only how many keys there are.")
    var countOnly = false
    @Flag(help: "Read the contacted member's local state, which may be stale.")
    var serializable = false
    @Flag(help: "Print the values alone, each followed by a line feed.")
    var printValueOnly = false

    func validate() throws {
        guard limit >= 0, rev >= 0 else {
            throw ValidationError("--limit and --rev must not be negative")
        }
        guard snapshot == nil || rev == 0 && !serializable && order != .descend && sortBy == .key
        else {
            throw ValidationError(
                "--snapshot reads in ascending key order, without --rev or --serializable")
        }
    }

    private struct Found {
        var revision: Int64 = 0
        /// nil if a limit has ended a read at a snapshot, which does not count the rest.
        var count: Int64?
        var more = false
        var keyValues: [KeyValue] = []
    }

    func run() async throws {
        try await connection.run { client in
            let result = try await read(from: client)
            if printValueOnly {
                for keyValue in result.keyValues { print(display(keyValue.value)) }
                return
            }
            struct Answer: Encodable {
                var revision: Int64
                var count: Int64?
                var more: Bool
                var kvs: [KeyValueOutput]
            }
            try output.print(
                columns: countOnly ? ["COUNT"] : KeyValueOutput.columns,
                rows: countOnly
                    ? [["\(result.count ?? 0)"]] : result.keyValues.map(KeyValueOutput.row),
                json: Answer(
                    revision: result.revision, count: result.count, more: result.more,
                    kvs: result.keyValues.map(KeyValueOutput.init)))
        }
    }

    private func read(from client: SpineClient) async throws -> Found {
        if let snapshot { return try await read(at: client.snapshot(token: snapshot.bytes)) }
        let result = try await client.get(keys.selection, options)
        return Found(
            revision: result.revision, count: result.count, more: result.more,
            keyValues: result.keyValues)
    }

    private func read(at snapshot: SpineSnapshot) async throws -> Found {
        let wanted = limit == 0 || countOnly ? Int.max : Int(clamping: limit)
        var (found, count, next): (Found, Int, SpineContinuation?) = (Found(), 0, nil)
        repeat {
            // One record beyond the limit shows that there are more.
            let page = try await snapshot.page(
                in: keys.selection, parts: keysOnly || countOnly ? .keys : .everything,
                pageSize: min(wanted - count, 999) + 1, after: next)
            (found.revision, next) = (page.revision, page.continuation)
            if !countOnly { found.keyValues += page.records.prefix(wanted - count).map(\.keyValue) }
            count += page.records.count
        } while next != nil && count <= wanted
        found.more = count > wanted
        found.count = found.more ? nil : Int64(count)
        return found
    }

    private var options: GetOptions {
        var options = GetOptions()
        options.limit = limit
        options.revision = rev == 0 ? nil : rev
        options.keysOnly = keysOnly
        options.countOnly = countOnly
        options.serializable = serializable
        switch order {
        case .ascend: options.order = .ascending
        case .descend: options.order = .descending
        case nil: break
        }
        switch sortBy {
        case .key: options.target = .key
        case .version: options.target = .version
        case .create: options.target = .createRevision
        case .modify: options.target = .modRevision
        case .value: options.target = .value
        }
        return options
    }
}
