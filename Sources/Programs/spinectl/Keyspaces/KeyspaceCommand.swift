import AccessModel
import Diagnosis
import MultiRaft
import ArgumentParser
import Foundation
import OperatorTools
import RecordModel
import RecoveryRepository
import SpineClient
import Surveys
import Threading
import WireProtocol

/// RPCs: `spine.v1.Keyspaces`.
struct KeyspaceCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keyspace", abstract: "Create, list, change, partition and delete keyspaces.",
        examples: ["spinectl keyspace list"],
        subcommands: [
            Create.self, List.self, Show.self, Change.self, Delete.self,
            KeyspacePartitionCommand.self,
        ])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create",
            abstract: "Create a keyspace, with replicas spread over zones.",
            examples: [
                "spinectl keyspace create prescriptions --replicas 3",
                "spinectl keyspace create people --sharded --partition-segments 2",
                "spinectl keyspace create events --sharded --split-at g --split-at p",
                "spinectl keyspace create fhir-gp --partitions 16",
                "spinectl keyspace create fhir-vet --patients other",
            ])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Option(help: "1, 3 or 5. A keyspace with one replica is lost with its member.")
        var replicas: UInt32 = 3
        @Option(
            help:
                "Spread a FHIR base over this many Raft groups, by patient. The number cannot change."
        )
        var partitions: Int?
        @Option(help: BasePatients.help) var patients: BasePatients = .nhs
        @OptionGroup var sharding: ShardingOptions
        @Argument var name: String

        func validate() throws {
            guard partitions == nil || !sharding.sharded else {
                throw ValidationError("--partitions and --sharded cannot be combined")
            }
            if patients != .nhs { try BasePatients.check(name) }
            _ = try partitionMap()
        }

        private func partitionMap() throws -> [UInt8] {
            try partitions.map {
                try ShardMap(newBase: name, partitions: $0, replicas: replicas).encoded
            } ?? []
        }

        func run() async throws {
            try await connection.runOnCluster { client in
                for state in try await create(client) {
                    if patients != .nhs { try await patients.store(in: state, connection) }
                    try Row(state, patients: patients).print(output)
                }
            }
        }

        private func create(_ client: SpineClient) async throws -> [Spine_V1_KeyspaceState] {
            if KeyspaceID(name: name)?.isFHIR == true {
                try await client.keyspaces()?.checkNotFormerName(name)
            }
            guard let wire = sharding.wire, !sharding.splitAt.isEmpty else {
                return try await client.createKeyspace(
                    name, replicas: replicas, sharding: sharding.wire, shardMap: partitionMap())
            }
            return try await client.createKeyspace(
                name, replicas: replicas, sharding: wire,
                splitAt: sharding.splitAt.map { Array($0.utf8) })
        }
    }

    struct Change: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "set",
            abstract:
                "Change a keyspace's replica count, or whose patients a FHIR base has. Replicas are added or removed in the background.",
            examples: [
                "spinectl keyspace set prescriptions --replicas 5",
                "spinectl keyspace set fhir-vet --patients other",
            ])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Option(help: "1, 3 or 5. A keyspace with one replica is lost with its member.")
        var replicas: UInt32?
        @Option(help: BasePatients.help) var patients: BasePatients?
        @Argument var name: String

        func validate() throws {
            guard replicas != nil || patients != nil else {
                throw ValidationError("give --replicas or --patients")
            }
            if patients != nil { try BasePatients.check(name) }
        }

        func run() async throws {
            try await connection.runOnCluster { client in
                let states: [Spine_V1_KeyspaceState] =
                    if let replicas {
                        try await client.setReplicas(of: name, to: replicas)
                    } else {
                        try await client.keyspaces(named: name) ?? []
                    }
                for state in states {
                    try await patients?.store(in: state, connection)
                    try Row(state, patients: patients).print(output)
                }
            }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the keyspaces.",
            examples: ["spinectl keyspace list"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await connection.runOnCluster { client in
                let rows = try await Row.read(named: "", client)
                try output.print(
                    columns: ["NAME", "STATUS", "REPLICAS", "MEMBERS"],
                    rows: rows.flatMap { [$0] + ($0.shards ?? []) }.map { row in
                        if let shards = row.shards {
                            return [row.name, row.status, "\(shards.count) \(row.partName)s", ""]
                        }
                        let serving = row.replicas.filter { $0.state == "serving" }
                        let members = serving.map {
                            printable($0.name.isEmpty ? $0.member : $0.name)
                        }
                        let running = serving.count { $0.health == "healthy" }
                        return [
                            row.name, row.status, "\(running)/\(row.replicasWanted)",
                            members.joined(separator: ","),
                        ]
                    }, json: rows, inSnakeCase: true)
            }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show",
            abstract: "Show a keyspace's replicas.",
            examples: ["spinectl keyspace show prescriptions"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Argument var name: String

        func validate() throws {
            guard !name.isEmpty else { throw ValidationError("the name must not be empty") }
        }

        func run() async throws {
            try await connection.runOnCluster { client in
                for var row in try await Row.read(named: name, client) {
                    if row.isBase, ["ready", "degraded", "moving"].contains(row.status) {
                        row.patients = try await BasePatients.read(
                            from: name, isPartitioned: row.shards != nil, connection)?.rawValue
                    }
                    try row.print(output)
                }
            }
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Erase a keyspace with all its records and history.",
            discussion:
                "The built-in base fhir cannot be deleted. Once it has been moved into partitions, its records are expunged instead.",
            examples: ["spinectl keyspace delete prescriptions --confirm prescriptions"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @Option(help: "The keyspace's name again. Without it, the command asks at the terminal.")
        var confirm: String?
        @Argument var name: String

        private struct Outcome: Encodable {
            var name: String
            /// The members that have not erased their replicas yet.
            var waitingFor: [String]
            var warning: String?
        }

        func run() async throws {
            var typed = confirm
            if typed == nil, isatty(STDIN_FILENO) == 1 {
                StandardStreams.writeError(
                    "This erases all records of \(printable(name)). Type its name to confirm: ")
                typed = readLine()
            }
            guard typed == name else {
                throw refusal(
                    "nothing was deleted: confirm with the keyspace's name, as in --confirm \(printable(name))"
                )
            }
            try await connection.runOnCluster { client in
                let successors = try await (client.keyspaces() ?? []).filter {
                    $0.movedFrom == name && !$0.deleting
                }
                if name == KeyspaceID.fhir.name, let moved = successors.first {
                    return try await expunge(movedInto: moved)
                }
                let response = try await client.deleteKeyspace(name)
                for moved in successors {
                    try await connection.run(keyspace: moved.name) {
                        try await $0.noteClosedCopy(exists: false)
                    }
                }
                let warning = response.warning.isEmpty ? nil : printable(response.warning)
                if let warning { complain("warning: \(warning)") }
                let left = response.keyspaces.flatMap {
                    $0.replicas + $0.shards.flatMap(\.replicas)
                }
                let waiting = Set(left.map { hexadecimal($0.memberID) }).sorted()
                let note =
                    "members that will erase it when they return: \(waiting.joined(separator: ", "))"
                try output.print(
                    columns: [],
                    rows: [["OK", "keyspace \(name) deleted"]] + (waiting.isEmpty ? [] : [[note]]),
                    json: Outcome(name: name, waitingFor: waiting, warning: warning),
                    inSnakeCase: true)
            }
        }

        private func expunge(movedInto moved: Spine_V1_KeyspaceState) async throws {
            let groups: [KeyspaceID] = moved.shards.compactMap { KeyspaceID(nameOrShard: $0.name) }
            try await connection.run(keyspaces: ([.fhir] + groups)[...]) { clients in
                let parties: [SpineParty] = ([.fhir] + groups).compactMap { clients[$0] }.map {
                    SpineParty($0, isSource: false)
                }
                try await offload {
                    var reportedAt: ContinuousClock.Instant = .now
                    let eraser = MovedBaseEraser(parties[0], movedInto: moved.name)
                    try eraser.run(checking: Array(parties.dropFirst())) { count in
                        guard .now - reportedAt > .seconds(10) else { return }
                        complain(
                            "\(count) records expunged; after an interruption, run this command again"
                        )
                        reportedAt = .now
                    }
                }
            }
            try await connection.run(keyspace: moved.name) {
                try await $0.noteClosedCopy(exists: false)
            }
            try output.print(
                columns: [],
                rows: [["OK", "the records of \(name) are expunged, and it stays closed"]],
                json: Outcome(name: name, waitingFor: []), inSnakeCase: true)
        }
    }

    private struct Row: Encodable {
        struct Replica: Encodable {
            var member: String
            var name: String
            var zone: String
            var state: String
            var reachable: Bool
            var clientUrls: [String]
            /// Absent unless it is set.
            var quarantined: Bool?
            var health: String
        }

        var name: String
        var builtIn: Bool
        var status: String
        var replicasWanted: UInt32
        var replicas: [Replica]
        /// nil unless it is sharded.
        var shards: [Row]?
        /// nil unless it is a FHIR base, and the command knows the value.
        var patients: String?

        var isBase: Bool { KeyspaceID(name: name)?.isFHIR == true }
        var partName: String { isBase ? "partition" : "shard" }

        init(_ state: Spine_V1_KeyspaceState, patients: BasePatients?) {
            self.init(state)
            if isBase { self.patients = patients?.rawValue }
        }

        /// - Parameter stalled: the groups whose voters in force have no majority.
        /// - Parameter members: the number of the cluster's members, if it is known.
        init(_ state: Spine_V1_KeyspaceState, stalled: Set<String> = [], members: Int? = nil) {
            (name, builtIn, replicasWanted) = (
                printable(state.name), state.builtIn, state.replicasWanted
            )
            replicas = state.replicas.map {
                Replica(
                    member: hexadecimal($0.memberID), name: $0.memberName, zone: $0.zone,
                    state: "\($0.state)",
                    reachable: $0.reachable, clientUrls: $0.clientUrls,
                    quarantined: $0.quarantined ? true : nil, health: $0.voter.health.rawValue)
            }
            let serving = state.replicas.filter { $0.state == .serving }
            let facts = KeyspaceFacts(
                GroupFacts(state, zonesMin: 1), replicasWanted: Int(state.replicasWanted))
            let safety = facts.group.safety
            status =
                if state.deleting {
                    "deleting"
                } else if !safety.isAvailable || stalled.contains(state.name) {
                    "unavailable"
                } else if state.restoring {
                    "restoring"
                } else if safety.healthyCount < facts.replicasExpected(members: members) {
                    "degraded"
                } else {
                    serving.count > replicasWanted
                        || state.replicas.contains { $0.state == .joining || $0.state == .leaving }
                        ? "moving" : "ready"
                }
            guard !state.shards.isEmpty else { return }
            let parts = state.shards.map { Row($0, stalled: stalled) }
            shards = parts
            status =
                ["deleting", "unavailable", "restoring", "degraded", "moving"].first(
                    where: parts.map(\.status).contains) ?? "ready"
        }

        /// Falls back to one member's copy when group 0 has no quorum.
        static func read(named name: String, _ client: SpineClient) async throws -> [Row] {
            var states: [Spine_V1_KeyspaceState]?
            do throws(SpineError) {
                states = try await client.keyspaces(named: name, withAuditGroups: true)
            } catch {
                guard error.code == .unavailable else { throw error }
                states = try await client.keyspaces(
                    named: name, serializable: true, withAuditGroups: true)
                complain("no quorum responded; this is one member's last view")
            }
            guard let states else {
                throw refusal(
                    "the server has only the built-in keyspaces; see spinectl upgrade status")
            }
            let stalled = await stalledChanges(among: states, client)
            // Every member has a replica of keyspace `system`.
            let systemName: String = KeyspaceID.system.name
            var system: Spine_V1_KeyspaceState? = states.first { $0.name == systemName }
            if KeyspaceFacts.growsWithCluster(name) {
                system = try await client.keyspaces(named: systemName, serializable: true)?.first
            }
            let members: Int? = system?.replicas.count
            return states.map { Row($0, stalled: stalled, members: members) }
        }

        /// The list does not say whether a failed replica that joins or leaves has a vote.
        private static func stalledChanges(
            among states: [Spine_V1_KeyspaceState], _ client: SpineClient
        ) async -> Set<String> {
            let suspects = states.liveGroups.filter { group in
                group.replicas.contains {
                    [.joining, .leaving].contains($0.state) && !$0.voter.health.mayVote
                }
            }
            guard !suspects.isEmpty else { return [] }
            do {
                let groups = try await client.memberStates()?.groupFacts ?? []
                return Set(groups.filter { $0.safety.spareVoters < 0 }.map(\.name))
            } catch {
                complain("warning: a moving keyspace may have no majority: \(error.message)")
                return []
            }
        }

        func print(_ output: OutputOptions) throws {
            let rows = (shards ?? [self]).flatMap { row in
                row.replicas.map {
                    (shards == nil ? [] : [row.name])
                        + [
                            $0.member, printable($0.name), printable($0.zone),
                            $0.quarantined == true ? "quarantined" : $0.state,
                            $0.reachable ? "yes" : "no", $0.health,
                        ]
                }
            }
            try output.print(
                columns: (shards == nil ? [] : [partName.uppercased()]) + [
                    "MEMBER", "NAME", "ZONE", "STATE", "REACHABLE", "HEALTH",
                ],
                rows: rows + (patients.map { [["patients: \($0)"]] } ?? [])
                    + [["keyspace \(name) is \(status)"]],
                json: self, inSnakeCase: true)
        }
    }
}
