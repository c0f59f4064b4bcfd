import ArgumentParser
import BackupRepository
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository

struct BackupTimelineCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "timeline",
        abstract: "Show changes over time, flag outliers and find the last clean moment.",
        examples: [
            #"""
            spinectl backup timeline --interval 1h --repository s3://backups/prod \
            --identity identity.txt --signer signer.txt
            """#
        ])

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var actors: ActorOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "The start. (default: the oldest recovery point)", valueName: "time"),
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
        var suspects: [String]
    }

    private struct Result: Encodable {
        var from: UTCTime
        var to: UTCTime
        var intervalSeconds: Int64
        var rows: [Row]
        var outliers: [Flagged]
        var gaps: [Timeline.Gap]
        var notes: [String]
        var lastClean: UTCTime?
    }

    func validate() throws {
        if let from, let to, from > to { throw ValidationError("--from is after --to") }
        _ = try repository.connection.backedUpKeyspace()
    }

    func run() async throws {
        try await reportingFailures {
            let identities = try trust.identities()
            let chain = try await trust.chain(
                at: try await repository.location(),
                for: from.map { Chain.Period(from: $0, to: to) })
            var selection = RecordScope(
                keyspace: try repository.connection.backedUpKeyspace(), prefix: [])
            selection.actors = actors.filter
            // A point without an archive has only its own history to show.
            let lastHour =
                chain.entries.count == 1 ? chain.entries[0].covered.adding(seconds: -3_600) : nil
            try print(
                try await Timeline(
                    of: chain.focused(on: selection.keyspace.map { [$0] }), from: from ?? lastHour,
                    to: to,
                    intervalSeconds: interval?.seconds,
                    selection: selection, identities: identities, workspace: trust.workspace))
        }
    }

    private static func cell(_ shares: [ActorTally.Share]) -> String {
        let names: [String] = shares.map { share in
            let mark: String? = share.recovery.map { "[\($0.rawValue)]" }
            return [share.name, mark ?? "", "(\(share.writes + share.deletes))"]
                .filter { !$0.isEmpty }.joined(separator: " ")
        }
        return names.isEmpty ? "-" : display(actors: names)
    }

    private func print(_ timeline: Timeline) throws {
        let flagged = Dictionary(grouping: timeline.outliers) {
            "\($0.interval) \($0.keyspace) \($0.group)"
        }
        var rows: [Row] = []
        for series in timeline.series {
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
        let outliers = timeline.outliers.map {
            Flagged(
                keyspace: $0.keyspace.name, group: $0.group, kind: $0.kind,
                start: timeline.start(ofInterval: $0.interval), count: $0.count,
                onset: $0.onset, actors: $0.actors, suspects: $0.suspects.filter { !$0.isEmpty }
            )
        }
        if rows.isEmpty, !actors.names.isEmpty {
            trust.workspace.warn("no change in this period is by a given --actor; check the names")
        }
        let summary = timeline.outliers.first.map {
            "\(outliers.count.counting("outlier")); the first is \($0)"
                + ($0.actors.isEmpty ? "" : " by \(display(actors: $0.actors))")
        }
        let findings =
            ["changes before \(timeline.from) were not examined"]
            + timeline.gaps.map(\.description) + timeline.notes
            + [
                summary ?? "no outliers from \(timeline.from) to \(timeline.to)",
                timeline.lastClean.map { "last clean moment: \($0)" }
                    ?? "no moment that can be restored is known to be clean; to look past a gap or an outlier, give a later --from",
            ]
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
            } + findings.map { [$0] },
            json: Result(
                from: timeline.from, to: timeline.to, intervalSeconds: timeline.intervalSeconds,
                rows: rows, outliers: outliers, gaps: timeline.gaps, notes: timeline.notes,
                lastClean: timeline.lastClean),
            inSnakeCase: true)
    }
}
