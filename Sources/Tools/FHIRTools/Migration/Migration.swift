import SpineFHIR
import TextFiles
import Foundation
import JSON

/// Moves the versions of another FHIR server into a base (docs/operations/migrate.md).
package final class Migration {
    package struct Options {
        package var aliases: [Servers.Base] = []
        package var externalBases: [Servers.Base] = []
        /// `Type/id` of the resources whose versions written at the target may be replaced.
        package var overwritten: Set<String> = []
        package var follows = false
        package var skipsRefused = false
        package var notifies = false
        package var batchSize = 200
        package var pageSize = 200
        package var pollSeconds = 5.0
        package var overlapSeconds = 60.0

        package init() {}
    }

    private let target: MigrationTarget
    private let writer: MigrationWriter
    private let report: MigrationReport
    private var state: MigrationState { target.state }

    package init(
        into servers: Servers, directory: String, options: Options, report: MigrationReport
    )
        throws
    {
        let pages = BundlePages(client: servers)
        // A wrong URL or token fails before the state is bound to it, and before the source is read.
        try pages.read("Subscription?_summary=count") { _ in }
        target = MigrationTarget(
            pages: pages, state: try MigrationState(directory: directory), options: options)
        writer = MigrationWriter(target, report)
        self.report = report
        try state.bind("target", to: servers)
        for alias in options.aliases { try state.add(base: alias.url) }
    }

    /// Blocks. Differences go to the report; an error means that the migration stopped early.
    package func run(files: [String], encoding: TextFile.Encoding) throws {
        try SourceFiles(state, report).read(files, encoding: encoding)
        defer { try? state.rows.flush() }
        try writer.writePending()
        try MigrationComparison(target: target, report: report, isReadingComplete: false).run()
    }

    package func run(from servers: Servers) throws {
        let own = target.pages.client.bases.map(\.url)
        guard !servers.bases.contains(where: { own.contains($0.url) }) else {
            throw ToolError("--from and --url name the same base")
        }
        let source = try SourceServer(servers, state, target.options, report)
        defer { try? state.rows.flush() }
        let check = SourceCheck(content: source.content, report: report)
        try follow(source, check)
        try source.readAll()
        writer.forgetRefusals()
        try writer.writePending()
        try MigrationComparison(target: target, report: report, isReadingComplete: true).run()
        try check.run()
        let before = state.added
        try source.readChanges()
        if state.added > before {
            report.add(
                .difference, "source",
                "it changed during the comparison; stop its writers, and run again")
        }
    }

    private func follow(_ source: SourceServer, _ check: SourceCheck) throws {
        let cutover = state.directory + "/cutover"
        var (handled, isPrepared) = (Int?.none, false)
        while true {
            let isLast = !target.options.follows || access(cutover, F_OK) == 0
            try source.readChanges()
            if handled != state.added {
                try source.fillGaps()
                let pending = try writer.writePending()
                if !isLast, !isPrepared {
                    try check.prepare()
                    isPrepared = true
                    continue
                }
                handled = state.added
                if !isLast { try reportRound(pending: pending, cutover) }
            }
            if isLast { return }
            Thread.sleep(forTimeInterval: target.options.pollSeconds)
        }
    }

    private func reportRound(pending: Int, _ cutover: String) throws {
        try state.rows.forEach("queue ") { _, key in
            guard let row = try state.version(key.string ?? ""), !row.problem.isEmpty else {
                return
            }
            report.addOnce(.remark, row.title, "not written yet: \(row.problem)")
        }
        report.status(
            "caught up: \(report.summary.written) versions written, \(pending) held back. "
                + "To finish, stop the source's writers and create \(cutover)")
    }
}
