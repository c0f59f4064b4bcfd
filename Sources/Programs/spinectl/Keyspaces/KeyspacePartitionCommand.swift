import AccessModel
import ArgumentParser
import FHIRSearch
import OperatorTools
import RecordModel
import SpineClient
import Threading
import Transfers
import WireProtocol
import RecoveryRepository

/// RPCs: `spine.v1.Keyspaces` and `spine.v1.Transfer`.
struct KeyspacePartitionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "partition",
        abstract:
            "Move a FHIR base into a new partitioned one, with its ids and history. It serves until a short pause at the end.",
        examples: ["spinectl keyspace partition fhir-gp --into fhir-gp2 --partitions 16"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "The new base. If it exists, an interrupted move resumes.") var into: String
    @Option(help: "The number of its partitions.") var partitions: Int?
    @Option(help: "1, 3 or 5. (default: 3)") var replicas: UInt32?
    @Flag(help: "Let the old base serve again. Delete the new one first.") var undo = false
    @Argument(help: "The base to move.") var name: String

    private struct Outcome: Encodable {
        var from: String
        var into: String
        var versions: UInt64?
    }

    func validate() throws {
        guard connection.namedKeyspace == nil else {
            throw ValidationError("--keyspace does not apply: name the base as the argument")
        }
        guard KeyspaceID(name: name)?.isFHIR == true, name != into else {
            throw ValidationError("name a FHIR base, and another with --into")
        }
        guard undo ? partitions == nil && replicas == nil : partitions != nil else {
            throw ValidationError(
                "give --partitions, or --undo without --partitions and --replicas")
        }
        _ = try ShardMap(newBase: into, partitions: partitions ?? 2, replicas: replicas ?? 3)
    }

    func run() async throws {
        try await connection.run(keyspace: name) { client in
            let source = SpineParty(client, isSource: true)
            let keyspaces = try await client.keyspaces() ?? []
            let existing = keyspaces.first { $0.name == into && !$0.deleting }
            guard keyspaces.allSatisfy({ $0.name != name || $0.shards.isEmpty }) else {
                throw refusal("\(name) has partitions already, and their number cannot change")
            }
            do {
                guard let partitions else {
                    guard existing == nil else {
                        throw refusal(
                            "\(into) may have newer records than \(name); delete it first with spinectl keyspace delete"
                        )
                    }
                    try await offload { try PartitionMove.undo(source, into: into) }
                    try await client.noteClosedCopy(exists: false)
                    return try report("\(name) serves", versions: nil)
                }
                // Before anything is created.
                let state = try await offload { try PartitionMove.check(source, into: into) }
                var map = try ShardMap(
                    newBase: into, partitions: partitions, replicas: replicas ?? 3)
                map.movedFrom = KeyspaceID(name: name)
                if let existing {
                    guard existing.shards.count == partitions,
                        existing.replicasWanted == replicas ?? existing.replicasWanted
                    else {
                        throw refusal(
                            "\(into) exists, with \(existing.shards.count) partitions and \(existing.replicasWanted) replicas"
                        )
                    }
                } else {
                    try keyspaces.checkNotFormerName(into)
                    _ = try await client.createKeyspace(
                        into, replicas: replicas ?? 3, shardMap: map.encoded)
                }
                try await copyAuditing(client)
                if state.phase == .serving { warn() }
                try await move(
                    client, to: map.groups, lacksName: existing?.movedFrom ?? name != name)
            } catch let failure as TransferFailure {
                throw OperatorError(failure.description)
            }
        }
    }

    private func warn() {
        complain(
            "once \(name) closes, its open exports end, and requests to its URL fail, also for an attachment's URL in a stored resource or NRL pointer. Point clients, proxies and the NHS's APIs (spinectl settings set) at \(into) then"
        )
    }

    /// Before the new base serves. It never audits less than the old one.
    private func copyAuditing(_ client: SpineClient) async throws {
        let (policy, bases) = (
            try await client.policy(), [name, into].compactMap(KeyspaceID.init(name:))
        )
        var request = Spine_V1_SetAuditingRequest()
        request.keyspace = into
        request.reads = bases.contains(where: policy.auditsReads)
        request.writes = bases.contains(where: policy.auditsWrites)
        if request.reads || request.writes {
            try await client.changeAccess(MethodPath.Access.setAuditing, request)
        }
    }

    private func observer(_ client: SpineClient) -> (PartitionMove.Event) throws -> Void {
        var reportedAt = ContinuousClock.now
        func progress(_ text: String) {
            guard .now - reportedAt > .seconds(10) else { return }
            complain("\(text); after an interruption, run this command again")
            reportedAt = .now
        }
        return { event in
            switch event {
            case .copied(let versions): progress("\(versions) versions copied")
            case .verifying: progress("comparing the two bases")
            case .awaitingIndex:
                progress("waiting for the search index of \(into)")
                try waitFor { try await Task.sleep(for: .milliseconds(100)) }
            // The settings may have changed during the copy.
            case .closing:
                try waitFor {
                    try await copyAuditing(client)
                    try await client.noteClosedCopy(exists: true)
                }
                complain(MirrorOptions.closedCopyNotice)
            case .opened(let isIndexed):
                let caveat = "; large searches get 503 until GET $reindex shows it as searchable"
                complain("\(into) is open" + (isIndexed ? "" : caveat))
            }
        }
    }

    /// - Parameter lacksName: the new base was created without `ShardMap.movedFrom`.
    private func move(
        _ client: SpineClient, to groups: [KeyspaceID], lacksName: Bool
    ) async throws {
        let source = SpineParty(client, isSource: true)
        try await connection.run(keyspaces: groups[...]) { clients in
            let targets: [SpineParty] = groups.compactMap { clients[$0] }.map {
                SpineParty($0, isSource: false)
            }
            let layout = PartitionLayout(count: groups.count)
            let versions = try await offload {
                var move = try PartitionMove(
                    source, named: name, into: into, targets, run: .random(in: 0 ... .max),
                    place: layout.destination, observe: observer(client))
                return try move.run {
                    guard lacksName else { return }
                    _ = try waitFor { try await client.reshard(into, .movedFrom(name)) }
                }
            }
            if try await offload({ try !source.read(.status).point.skippedRevisions.gaps.isEmpty })
            {
                complain(
                    "if \(name) was ever restored or began with fhir load, run spinectl backup release: until then \(into) sends no notifications"
                )
            }
            try report(
                "\(into) serves \(versions) versions, and \(name) is closed. Give \(into) its permissions",
                versions: versions)
        }
    }

    private func report(_ text: String, versions: UInt64?) throws {
        try output.print(
            columns: [], rows: [["OK", text]],
            json: Outcome(from: name, into: into, versions: versions), inSnakeCase: true)
    }
}

extension [Spine_V1_KeyspaceState] {
    /// A reference to a patient of such a base would be filed under the moved base's patient with that id.
    func checkNotFormerName(_ name: String) throws {
        guard let moved = first(where: { $0.movedFrom == name && $0.name != name }) else { return }
        throw refusal(
            "\(name) was moved into \(moved.name), which takes references by its URL for local; choose another name"
        )
    }
}

extension ShardMap {
    init(newBase name: String, partitions: Int, replicas: UInt32) throws {
        guard let base = KeyspaceID(name: name), base.isFHIR, base.isPlaced else {
            throw ValidationError(
                "only a FHIR base named fhir-NAME can have partitions; a name has \(KeyspaceID.nameRule)"
            )
        }
        guard
            let map = ShardMap(
                base: base, partitions: partitions, incarnation: .random(in: 1 ... .max),
                replicas: Int(UInt8(clamping: replicas)))
        else {
            throw ValidationError(
                "--partitions takes \(Self.partitionCounts.lowerBound) to \(Self.partitionCounts.upperBound)"
            )
        }
        self = map
    }
}

/// Only a move into partitions keeps such links local.
func warnOfAbsoluteLinks(to old: String, copiedAs new: String) {
    guard old != new, [old, new].allSatisfy({ KeyspaceID(name: $0)?.isFHIR == true }) else {
        return
    }
    complain(
        "warning: in \(new), resources that are linked by the absolute URL of \(old) are not part of their patients' records. Make those links relative before you use \(new) in its place"
    )
}
