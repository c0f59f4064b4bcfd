import TextFiles
import ArgumentParser
import FHIRTools
import SpineFHIR

/// docs/operations/migrate.md.
struct FHIRMigrateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "migrate",
        abstract: "Copy another FHIR server with its history, and compare both.",
        discussion:
            "Run it again to resume. It exits with 1 if versions are missing or differ, and with 2 for lesser deviations.\n\n\(FHIRCommand.choosingAWayIn)",
        examples: [
            "spinectl fhir migrate --from https://old.example/fhir --state move --follow",
            "spinectl fhir migrate export --state move",
        ])

    @OptionGroup var connection: FHIRConnectionOptions
    @OptionGroup var base: FHIRBaseOptions
    @OptionGroup var output: OutputOptions
    @Option(help: "Directory for the progress and an unencrypted copy of the source.")
    var state: String
    @Option(help: "Comma-separated base URLs of the source, tried in turn.")
    var from: String?
    @Option(help: "File that holds the source's bearer token.")
    var fromTokenFile: String?
    @Option(help: "PEM file of the CAs that sign the source's certificate.")
    var fromCacert: String?
    @Option(help: "PEM file of the client certificate for the source.")
    var fromCert: String?
    @Option(help: "PEM file of that certificate's key.")
    var fromKey: String?
    @Option(help: "Another base URL of the source, as links have it. Never contacted. Repeatable.")
    var sourceAlias: [String] = []
    @Option(help: "A base URL in links that is not the source. Repeatable.")
    var externalBase: [String] = []
    @Flag(help: "Keep copying changes until the state directory has a file named cutover.")
    var follow = false
    @Option(help: "Seconds between polls of the source.")
    var poll = Migration.Options().pollSeconds
    @Option(help: "Seconds that each poll looks back, for writes that commit late.")
    var overlap = Migration.Options().overlapSeconds
    @Flag(help: "Save old versions that the target refuses in the state directory, and go on.")
    var skipRefused = false
    @Option(
        help: "Type/id of a resource to migrate although it was written at the target. Repeatable.")
    var overwrite: [String] = []
    @Flag(help: "Write although the target's own Subscriptions will be notified.")
    var notify = false
    @Option(help: "Versions per transaction, 1 to 1000.")
    var batchSize = Migration.Options().batchSize
    @Option(help: "Versions per page of the source, 1 to 1000.")
    var pageSize = Migration.Options().pageSize
    @OptionGroup var encoding: EncodingOption
    @Argument(help: "Export files, history Bundles or directories, in place of --from.")
    var paths: [String] = []

    private struct Summary: Encodable {
        var resources, versions, written, differences, deviations: Int
        var complete: Bool
        var notices: [Notice]
    }

    func validate() throws {
        guard (from == nil) != paths.isEmpty else {
            throw ValidationError("give either --from or files")
        }
        let credentials = [fromTokenFile, fromCacert, fromCert].compactMap(\.self)
        guard from != nil || !follow && credentials.isEmpty else {
            throw ValidationError("--follow and the source's credentials need --from")
        }
        guard (fromCert == nil) == (fromKey == nil) else {
            throw ValidationError("--from-cert and --from-key must be given together")
        }
        guard 1...1000 ~= batchSize, 1...1000 ~= pageSize else {
            throw ValidationError("--batch-size and --page-size are 1 to 1000")
        }
        guard 0.01...3600 ~= poll, 0...86400 ~= overlap else {
            throw ValidationError("--poll is 0.01 to 3600 seconds, and --overlap 0 to 86400")
        }
        for url in sourceAlias + externalBase + [from].compactMap(\.self)
        where (try? Servers.bases(url)) == nil {
            throw ValidationError(
                "--from, --source-alias and --external-base take base URLs such as https://old.example/fhir"
            )
        }
    }

    func run() async throws {
        try await FHIRCommand.run {
            let printer = FHIRReport()
            let report = MigrationReport(
                notify: { printer.add($0) }, progress: printer.progress, status: complain)
            var failure: (any Error)?
            do { try migrate(report) } catch { failure = error }
            let sum = report.summary
            let counts = [
                sum.resources, sum.versions, sum.written, sum.differences, sum.deviations,
            ]
            // Without a comparison, only the writes are known.
            let row =
                failure == nil ? counts.map { "\($0)" } : ["-", "-", "\(sum.written)", "-", "-"]
            try output.print(
                columns: ["RESOURCES", "VERSIONS", "WRITTEN", "DIFFERENCES", "DEVIATIONS"],
                rows: [row],
                json: Summary(
                    resources: sum.resources, versions: sum.versions, written: sum.written,
                    differences: sum.differences, deviations: sum.deviations,
                    complete: failure == nil, notices: printer.totals.notices))
            if let failure { throw failure }
            if sum.differences > 0 {
                throw refusal(
                    "the target differs from the source, and may show outdated versions: do not cut over. "
                        + "Invalid versions need --fhir-validation warn on the target, or --skip-refused"
                )
            }
            if sum.deviations > 0 { throw ExitCode(2) }
        }
    }

    private func migrate(_ report: MigrationReport) throws {
        var options = Migration.Options()
        options.aliases = try sourceAlias.flatMap(Servers.bases)
        options.externalBases = try externalBase.flatMap(Servers.bases)
        options.overwritten = Set(overwrite)
        (options.follows, options.skipsRefused, options.notifies) = (follow, skipRefused, notify)
        (options.batchSize, options.pageSize) = (batchSize, pageSize)
        (options.pollSeconds, options.overlapSeconds) = (poll, overlap)
        let migration = try Migration(
            into: base.servers(connection), directory: state, options: options, report: report)
        guard let from else { return try migration.run(files: paths, encoding: encoding.value) }
        // Neither the context nor the environment applies: they hold the target's credentials.
        let timeout = connection.namedTimeout
        try migration.run(
            from: Servers(
                urls: from, timeout: timeout ?? 60, cacert: fromCacert ?? "", cert: fromCert ?? "",
                key: fromKey ?? "", token: fromTokenFile.map(AccessToken.file),
                outage: Outage(firstContactSeconds: timeout ?? 3) { complain(printable($0)) },
                side: .source))
    }
}
