import ArgumentParser
import SpineClient

/// Availability zones: docs/operations/zones.md.
struct ZonesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "zones",
        abstract: "Set zone rules for writes and leaders; drain a zone.",
        examples: ["spinectl zones show"],
        subcommands: [
            ZonesShowCommand.self, ZonesRequireCommand.self, ZonesPreferCommand.self,
            ZonesOverrideCommand.self, ZonesRestoreCommand.self, ZoneEvacuateCommand.self,
        ],
        defaultSubcommand: ZonesShowCommand.self, aliases: ["zone"])
}

/// RPC: `spine.v1.Zones/Get`.
struct ZonesShowCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "show",
        abstract:
            "List the zones and their members, and show which of them the cluster can lose now.",
        examples: ["spinectl zones show"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            try await ZoneTable.read(client.zones(), client).print(output)
        }
    }
}

/// RPC: `spine.v1.Zones/Require`. Returns once every keyspace holds to it.
struct ZonesRequireCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "require",
        abstract: "Set how many zones must store a write before it is acknowledged.",
        examples: ["spinectl zones require 2"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Argument(
        help:
            "A number, or \"auto\": two if there are several zones and one of them could hold a majority of the voters."
    )
    var zones: ZoneCount

    func run() async throws {
        try await connection.runOnCluster { client in
            try await ZoneTable.read(client.requireZones(zones.value), client).print(output)
        }
    }
}

/// RPC: `spine.v1.Zones/Prefer`.
struct ZonesPreferCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "prefer", abstract: "Keep leaders in one zone when possible.",
        examples: ["spinectl zones prefer z1"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Flag(help: "Clear the preferred zone.")
    var none = false
    @Argument(help: "The zone's name, as in its members' --zone.")
    var zone: String?

    func validate() throws {
        guard none != (zone?.isEmpty == false) else {
            throw ValidationError("name one zone, or give --none")
        }
    }

    func run() async throws {
        try await connection.runOnCluster { client in
            try await ZoneTable.read(client.preferZone(none ? nil : zone), client).print(output)
        }
    }
}

/// RPC: `spine.v1.Zones/Override`. Returns once the writes of every keyspace go on.
struct ZonesOverrideCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "override",
        abstract: "Let writes commit without waiting for a lost zone.",
        discussion: "For emergencies. It lasts until `zones restore`.",
        examples: ["spinectl zones override"]
    )

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            try await ZoneTable.read(client.overrideZoneRule(true), client).print(output)
        }
    }
}

/// RPC: `spine.v1.Zones/Override`.
struct ZonesRestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "End an override once the zones are back.",
        examples: ["spinectl zones restore"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            try await ZoneTable.read(client.overrideZoneRule(false), client).print(output)
        }
    }
}

/// A number of zones, or `auto`.
struct ZoneCount: ExpressibleByArgument {
    var value: Int?

    init?(argument: String) {
        if argument == "auto" { return }
        guard let count = Int(argument), count > 0 else { return nil }
        value = count
    }
}
