import ArgumentParser
import Foundation
import OperatorTools
import RecordModel
import SpineClient
import WireProtocol

/// RPCs: `Shards` and `Reshard` of `spine.v1.Keyspaces`.
struct ShardCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shard",
        abstract: "List, split and merge a keyspace's shards.",
        examples: ["spinectl shard list people"],
        subcommands: [List.self, Split.self, Merge.self, Abort.self, Set.self])

    struct Options: ParsableArguments {
        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Argument(help: "The sharded keyspace.") var name: String

        /// Prints the shards afterwards.
        func run(_ change: Spine_V1_ReshardRequest.OneOf_Change?, waits: Bool = false) async throws
        {
            try await connection.runOnCluster { client in
                if let change {
                    var state = try await client.reshard(name, change)
                    let targets = state.targets.map(\.number)
                    while waits, state.targets.map(\.number) == targets {
                        try await Task.sleep(for: .milliseconds(100))
                        state = try await client.shards(of: name)
                    }
                    guard
                        !waits || state.shards.contains(where: { $0.number >= targets.first ?? 0 })
                    else {
                        throw OperatorError(
                            "the change was abandoned, and the shards are unchanged: \(printable(state.failure))"
                        )
                    }
                }
                try Report(try await client.shards(of: name, withSizes: true)).print(
                    output, isBase: KeyspaceID(name: name)?.isFHIR == true)
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List each shard's key range and size.",
            examples: ["spinectl shard list people"])

        @OptionGroup var options: Options

        func run() async throws { try await options.run(nil) }
    }

    struct Split: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "split",
            abstract: "Split a shard in two.",
            examples: ["spinectl shard split people --at patient/9995"])

        @OptionGroup var options: Options
        @Option(help: ArgumentHelp("The first key of the upper half.", valueName: "key")) var at:
            String?
        @Option(help: ArgumentHelp("Split this shard near its middle.", valueName: "number"))
        var shard: UInt32?
        @Flag(help: "Return once the split has begun.") var noWait = false

        func validate() throws {
            guard (at == nil) != (shard == nil) else {
                throw ValidationError("give either --at or --shard")
            }
        }

        func run() async throws {
            try await options.run(
                shard.map { .splitShard($0) } ?? .splitAt(Data((at ?? "").utf8)), waits: !noWait)
        }
    }

    struct Merge: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "merge",
            abstract: "Merge a shard with the next one in key order.",
            examples: ["spinectl shard merge people --shard 2"])

        @OptionGroup var options: Options
        @Option(help: ArgumentHelp("The lower of the two.", valueName: "number")) var shard: UInt32
        @Flag(help: "Return once the merge has begun.") var noWait = false

        func run() async throws { try await options.run(.mergeShard(shard), waits: !noWait) }
    }

    struct Abort: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "abort",
            abstract: "Cancel the split or merge in progress.",
            examples: ["spinectl shard abort people"])

        @OptionGroup var options: Options

        func run() async throws { try await options.run(.abort(true)) }
    }

    struct Set: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "set",
            abstract: "Set the size at which shards split.",
            examples: ["spinectl shard set people --split-bytes 4000000000"])

        @OptionGroup var options: Options
        @Option(help: "0 to split only on command.") var splitBytes: UInt64

        func run() async throws { try await options.run(.splitBytes(splitBytes)) }
    }

    private struct Report: Encodable {
        struct Shard: Encodable {
            var number: UInt32
            var state: String
            var firstKey: String
            /// nil for no end.
            var endKey: String?
            var bytes: UInt64?
            var versionsCopied: UInt64?
        }

        var partition: String
        var splitBytes: UInt64
        var shards: [Shard]
        var lastFailure: String?

        init(_ response: Spine_V1_ShardsResponse) {
            let sharding = response.sharding
            partition =
                if sharding.partitionSegments > 0 {
                    "\(sharding.partitionSegments) segments ending in \(display([UInt8](sharding.partitionSeparator)))"
                } else {
                    sharding.partitionBytes > 0
                        ? "\(sharding.partitionBytes) bytes" : "the whole key"
                }
            splitBytes = sharding.splitBytes
            lastFailure = response.failure.isEmpty ? nil : response.failure
            shards = (response.shards.map { ($0, true) } + response.targets.map { ($0, false) }).map
            { shard, serves in
                Shard(
                    number: shard.number, state: serves ? "serving" : "filling",
                    firstKey: display([UInt8](shard.firstKey)),
                    endKey: shard.endKey.isEmpty ? nil : display([UInt8](shard.endKey)),
                    bytes: shard.hasBytes ? shard.bytes : nil,
                    versionsCopied: serves ? nil : shard.versionsCopied)
            }
        }

        func print(_ output: OutputOptions, isBase: Bool) throws {
            if isBase {
                let rows: [[String]] = shards.map {
                    ["\($0.number)", $0.bytes.map { "\($0)" } ?? "?"]
                }
                return try output.print(
                    columns: ["PARTITION", "BYTES"], rows: rows, json: self, inSnakeCase: true)
            }
            var rows = shards.map { shard in
                [
                    "\(shard.number)",
                    shard.state + (shard.versionsCopied.map { " (\($0) versions)" } ?? ""),
                    shard.firstKey.isEmpty ? "(start)" : shard.firstKey, shard.endKey ?? "(end)",
                    shard.bytes.map { "\($0)" } ?? "?",
                ]
            }
            rows.append([
                "partition prefix: \(partition); shards split \(splitBytes == 0 ? "on command" : "above \(splitBytes) bytes")"
            ])
            if let lastFailure {
                rows.append(["last failure: \(printable(lastFailure))"])
            }
            try output.print(
                columns: ["SHARD", "STATE", "FROM", "UP TO", "BYTES"], rows: rows, json: self,
                inSnakeCase: true)
        }
    }
}

/// The options of `keyspace create` for a sharded keyspace.
struct ShardingOptions: ParsableArguments {
    @Flag(
        help:
            "Let the keyspace split into shards, each with its own revisions. It then has no leases, locks or compaction."
    )
    var sharded = false
    @Option(help: "Keys that agree up to this many separators stay in one shard.")
    var partitionSegments: UInt32?
    @Option(help: "One byte. (default: /)") var partitionSeparator: String?
    @Option(help: "Keys that agree in this many bytes stay in one shard.") var partitionBytes:
        UInt32?
    @Option(
        help:
            "A shard that takes more disk space is split; 0 for never. (default: \(ShardMap.splitBytesDefault))"
    )
    var splitBytes: UInt64?
    @Option(
        help: ArgumentHelp(
            "Create the keyspace already split, with a shard that begins at this key. Repeat it for more shards.",
            valueName: "key"))
    var splitAt: [String] = []

    func validate() throws {
        guard sharded || splitAt.isEmpty else {
            throw ValidationError("--split-at needs --sharded")
        }
        guard sharded || partitionSegments == nil && partitionBytes == nil && splitBytes == nil
        else {
            throw ValidationError(
                "--partition-segments, --partition-bytes and --split-bytes need --sharded")
        }
        guard partitionSeparator == nil || partitionSegments != nil else {
            throw ValidationError("--partition-separator needs --partition-segments")
        }
        guard partitionSegments != 0, partitionBytes != 0 else {
            throw ValidationError("a partition prefix cannot be empty")
        }
    }

    var wire: Spine_V1_Sharding? {
        guard sharded else { return nil }
        var sharding = Spine_V1_Sharding()
        (sharding.partitionSegments, sharding.partitionBytes) = (
            partitionSegments ?? 0, partitionBytes ?? 0
        )
        if partitionSegments != nil {
            sharding.partitionSeparator = Data((partitionSeparator ?? "/").utf8)
        }
        sharding.splitBytes = splitBytes ?? ShardMap.splitBytesDefault
        return sharding
    }
}
