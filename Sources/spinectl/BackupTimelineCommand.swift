import ArgumentParser
import BackupRepository
import Primitives
import RecordModel
import RecoveryTools

struct BackupTimelineCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "timeline",
        abstract: "Shows changes over time, flags outliers and names the last clean moment.")

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var actors: ActorOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "The start. (default: the oldest point that leads to --to)", valueName: "time"),
        transform: UTCTime.argument)
    var from: UTCTime?

    @Option(
        help: ArgumentHelp("The end. (default: that of the archive)", valueName: "time"),
        transform: UTCTime.argument)
    var to: UTCTime?

    @Option(help: "The width of an interval, such as 10s or 1h. (default: at most 240 intervals)")
    var interval: TimeSpan?

    private struct Row: Encodable {
        var start: UTCTime
        var keyspace: String
        var group: String
        var writes: Int
        var deletes: Int
        var turnedOpaque: Int
        var compression: Double?
        var actors: [ActorTally.Share]
        var outliers: [Outlier.Kind]
    }

    private struct Flagged: Encodable {
        var keyspace: String
        var group: String
        var kind: Outlier.Kind
        var start: UTCTime
        var count: Int
        var onset: UTCTime
        var actors: [String]
    }

    private struct Result: Encodable {
        var from: UTCTime
        var to: UTCTime
        var intervalSeconds: Int64
        var rows: [Row]
        var outliers: [Flagged]
        var lastClean: UTCTime
    }

    func validate() throws {
        if let from, let to, from > to { throw ValidationError("--from is after --to") }
        _ = try repository.connection.backedUpKeyspace()
    }

    func run() async throws {
        try await reportingFailures {
            let identities = try trust.identities()
            let chain = try await trust.chain(at: try await repository.location())
            let plan = try RestorePlan(covering: from, to, in: chain, allowsLaterPoint: true)
            if from ?? plan.point.covered < plan.point.lastWrite {
                trust.workspace.warn(
                    "before \(plan.point.lastWrite), only the history that the keyspaces retained is shown"
                )
            }
            if from == nil, let earlier = chain.entries.first(where: { $0.kind == .point }),
                earlier.sequence < plan.point.sequence
            {
                trust.workspace.warn(
                    "the archive has a gap before \(plan.point.covered); use --to for earlier times"
                )
            }
            let source = try await ChainSource(
                plan, in: chain, identities: identities, workspace: trust.workspace)
            try RecordScope(keyspace: try repository.connection.backedUpKeyspace(), prefix: [])
                .check(source)
            // A point without an archive has only its own history to show.
            let start =
                plan.segments.isEmpty
                ? plan.time.adding(seconds: -3_600)
                : max(plan.point.covered, plan.point.lastWrite.adding(microseconds: 1))
            try print(
                try await Timeline(
                    of: source, from: from ?? start, to: to ?? plan.time,
                    intervalSeconds: interval?.seconds, actors: actors.filter,
                    workspace: trust.workspace))
        }
    }

    private static func cell(_ shares: [ActorTally.Share]) -> String {
        shares.isEmpty
            ? "-" : display(actors: shares.map { "\($0.name) (\($0.writes + $0.deletes))" })
    }

    private func print(_ timeline: Timeline) throws {
        let named = repository.connection.namedKeyspace
        let flagged = Dictionary(grouping: timeline.outliers) {
            "\($0.interval) \($0.keyspace) \($0.group)"
        }
        var rows: [Row] = []
        for series in timeline.series where series.keyspace.name == named ?? series.keyspace.name {
            for (number, cell) in series.cells {
                let kinds =
                    flagged["\(number) \(series.keyspace) \(series.group)"]?.map(\.kind) ?? []
                guard series.group != Timeline.Series.allKeys || !kinds.isEmpty else { continue }
                rows.append(
                    Row(
                        start: timeline.start(ofInterval: number), keyspace: series.keyspace.name,
                        group: series.group, writes: cell.writes,
                        deletes: cell.deletes, turnedOpaque: cell.turnedOpaque,
                        compression: cell.compression, actors: cell.actors.shares, outliers: kinds))
            }
        }
        rows.sort { ($0.start, $0.keyspace, $0.group) < ($1.start, $1.keyspace, $1.group) }
        let outliers = timeline.outliers.filter { $0.keyspace.name == named ?? $0.keyspace.name }
            .map {
                Flagged(
                    keyspace: $0.keyspace.name, group: $0.group, kind: $0.kind,
                    start: timeline.start(ofInterval: $0.interval), count: $0.count,
                    onset: $0.onset, actors: $0.actors
                )
            }
        if rows.isEmpty, !actors.names.isEmpty {
            trust.workspace.warn("no change in this period is by a given --actor; check the names")
        }
        let lastClean = outliers.first?.onset.adding(microseconds: -1) ?? timeline.to
        let summary = outliers.first.map {
            "\(outliers.count.counting("outlier")); the first is \($0.kind.rawValue) in \($0.keyspace) \($0.group) from \($0.onset)"
                + ($0.actors.isEmpty ? "" : " by \(display(actors: $0.actors))")
        }
        try output.print(
            columns: [
                "INTERVAL", "KEYSPACE", "GROUP", "WRITES", "DELETES", "TO CIPHERTEXT", "COMPRESSED",
                "ACTORS", "OUTLIER",
            ],
            rows: rows.map {
                [
                    $0.start.wholeSeconds, $0.keyspace, $0.group, "\($0.writes)", "\($0.deletes)",
                    "\($0.turnedOpaque)",
                    $0.compression.map { "\(Int(($0 * 100).rounded()))%" } ?? "-",
                    Self.cell($0.actors),
                    $0.outliers.map(\.rawValue).joined(separator: ", "),
                ]
            } + [
                [summary ?? "no outliers from \(timeline.from) to \(timeline.to)"],
                ["last clean moment: \(lastClean)"],
            ],
            json: Result(
                from: timeline.from, to: timeline.to, intervalSeconds: timeline.intervalSeconds,
                rows: rows, outliers: outliers, lastClean: lastClean),
            inSnakeCase: true)
    }
}
