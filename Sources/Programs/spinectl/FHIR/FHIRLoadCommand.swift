import TextFiles
import ArgumentParser
import BackupRepository
import FHIRDatabase
import FHIRTools
import NHSRecords
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient
import Synchronization
import Threading
import WireProtocol

/// RPCs: `spine.v1.Settings/GetLoadRules`, then those of a restore into a running cluster.
struct FHIRLoadCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "load",
        abstract: "Create a FHIR base from NDJSON files, without transactions.",
        discussion: """
            It uses the client port, and needs the role recovery. If any resource is rejected, nothing is loaded. Run \
            the same command again to continue after an interruption.

            \(FHIRCommand.choosingAWayIn)
            """,
        examples: ["spinectl fhir load patients/ --base fhir-pds --partitions 16"])

    /// The input is not read beyond about this many errors.
    private static let errorsMax = 1_000

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "The base to create: fhir-NAME.")
    var base: String
    @Option(help: "Spread the base over this many Raft groups. The number cannot change.")
    var partitions: Int?
    @Option(help: "1, 3 or 5. (default: 3, or 1 with fewer than three voters)")
    var replicas: UInt32?
    @Option(
        help: ArgumentHelp("Where temporary files go. (default: $TMPDIR or /tmp)", valueName: "dir")
    )
    var scratchDir: String?
    @Flag(help: "Discard an interrupted load of this base, and start again.")
    var discardInterrupted = false
    @OptionGroup var encoding: EncodingOption
    @Argument(help: "NDJSON, JSON or XML files, optionally gzipped; directories; - for stdin.")
    var paths: [String]

    private struct Summary: Encodable {
        var loaded, rejected, skipped: Int
        var notices: [Notice]
    }

    func validate() throws {
        guard [nil, 1, 3, 5].contains(replicas) else {
            throw ValidationError("--replicas is 1, 3 or 5")
        }
        _ = (try keyspace(), try map(replicas: 1))
    }

    private func keyspace() throws -> KeyspaceID {
        guard let id = KeyspaceID(name: base), id.isFHIR, id.isPlaced else {
            throw ValidationError(
                "--base is a new name of the form fhir-NAME; for the built-in base, use `spinectl fhir import`"
            )
        }
        return id
    }

    private func map(replicas: UInt32) throws -> ShardMap? {
        try partitions.map { try ShardMap(newBase: base, partitions: $0, replicas: replicas) }
    }

    func run() async throws {
        try await reportingFailures { try await connection.runOnCluster(load) }
    }

    @inline(never) private func load(_ client: SpineClient) async throws {
        let (target, workspace) = (try keyspace(), Workspace(scratch: scratchDir, say: complain))
        let member = try await client.loadRules(base: base)
        let listed = try await client.keyspaces() ?? []
        try listed.checkNotFormerName(base)
        let voters = listed.first { $0.name == KeyspaceID.default.name }?.replicasWanted ?? 0
        let copies = replicas ?? (voters >= 3 ? 3 : 1)
        if replicas != nil {
            let members = try await client.members().count
            guard Int(copies) <= members else {
                throw refusal(
                    "--replicas \(copies) needs as many members, and the cluster has \(members); nothing was loaded"
                )
            }
        }
        let begun = try await FirstLoad.interruptedStart(of: target, in: client)
        let level = ClusterLevel(UInt16(clamping: try await client.upgradeStatus().level))
        let rows = FirstLoad(
            target, map: try map(replicas: copies), replicas: Int(copies),
            start: (discardInterrupted ? nil : begun) ?? member.microseconds, rules: member,
            level: level, workspace: workspace)
        let rules = LoadRules(
            member, base: base, level: level, terms: .nhs,
            refusing: [NHSService.nrl, NHSService.eps, NHSService.scr],
            patientWarnings: LoadedPatient.warnings)
        let report = FHIRReport()
        do {
            try await offload { [paths] in
                try Self.read(paths, encoding: encoding.value, rules, into: rows, workspace, report)
            }
        } catch {
            try summarise(report, loaded: 0)
            throw refusal(printable("\(error); nothing was loaded"))
        }
        let load = OnlineRestore(
            try RenamedSource(rows, as: target, replicas: Int(copies)), named: "these files",
            client: client, discardsInterrupted: discardInterrupted, workspace: workspace
        )
        _ = try await load.run(timeout: .seconds(connection.timeout))
        try summarise(report, loaded: rows.resourceCount)
    }

    private static func read(
        _ paths: [String], encoding: TextFile.Encoding, _ rules: LoadRules, into rows: FirstLoad,
        _ workspace: Workspace,
        _ report: FHIRReport
    ) throws {
        @Sendable func stop(atErrors limit: Int) throws {
            guard report.totals.errors >= limit else { return }
            throw BackupProblem(
                .refused, "the input has \(limit > 1 ? "too many errors to list" : "errors")")
        }
        let warned = Mutex<Set<LoadRules.Warning>>([])
        let links = ConditionalLinks(scratch: workspace.scratch)
        @Sendable func add(_ items: [ConditionalLinks.Item], batch: Int) throws {
            var accepted: [FirstLoad.Resource] = []
            for (index, item) in items.enumerated() {
                func note(_ severity: Notice.Severity, _ text: String) {
                    report.add(Notice(severity, file: item.file, line: item.line, text))
                }
                do {
                    let (put, filing) = try rules.record(
                        of: item.resource, type: item.type, id: item.id, resolved: item.resolved
                    ) { warning in
                        guard warned.withLock({ $0.insert(warning).inserted }) else { return }
                        note(.warning, warning.text + " (reported once)")
                    }
                    accepted.append((put, filing, item.file, item.line))
                } catch let unresolved as LoadRules.Unresolved {
                    try links.postpone(item, for: unresolved.links, batch: batch, index: index)
                } catch {
                    note(.error, (error as? FHIRFailure)?.diagnostics ?? "\(error)")
                }
            }
            try stop(atErrors: errorsMax)
            try rows.add(accepted, batch: batch)
        }
        func reject(_ position: (file: String, line: Int), _ text: String) throws {
            report.add(Notice(.error, file: position.file, line: position.line, text))
            try stop(atErrors: errorsMax)
        }
        let batches = ResourceBatches(
            notify: { report.add($0) },
            handle: { batch, read in
                let items = read.map {
                    ConditionalLinks.Item(
                        $0.resource, type: $0.type, id: $0.id, file: $0.file, line: $0.line)
                }
                try links.noteIdentifiers(of: items)
                try add(items, batch: batch)
            })
        try batches.read(paths, encoding: encoding)
        let first = batches.count
        try links.resolve(reject) { try add($1, batch: first + $0) }
        try rows.finish(reject)
        try stop(atErrors: 1)
        if rows.resourceCount == 0 { throw BackupProblem(.refused, "the input has no resources") }
    }

    private func summarise(_ report: FHIRReport, loaded: Int) throws {
        let totals = report.totals
        try output.print(
            columns: ["LOADED", "REJECTED", "SKIPPED"],
            rows: [["\(loaded)", "\(totals.errors)", "\(totals.skipped)"]],
            json: Summary(
                loaded: loaded, rejected: totals.errors, skipped: totals.skipped,
                notices: totals.notices))
    }
}
