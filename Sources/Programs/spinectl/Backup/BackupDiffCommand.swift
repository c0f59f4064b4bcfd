import ArgumentParser
import BackupRepository
import Cryptography
import Foundation
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore
import SnapshotArchive

struct BackupDiffCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff",
        abstract: "Count or list records that differ between two moments.",
        discussion: """
            A moment is a time, KEYSPACE=REVISION, a number from `backup list`, or `latest`. It may also be the path or \
            URL of another backup, which stands for its latest state.
            """,
        examples: [
            #"""
            spinectl backup diff 2026-03-01T09:30:00Z latest --records \
            --repository s3://backups/prod --identity identity.txt \
            --signer signer.txt
            """#
        ])

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var selection: SelectionOptions
    @OptionGroup var actors: ActorOptions
    @OptionGroup var output: OutputOptions

    @Flag(help: "List the keys that differ.")
    var records = false

    @Flag(help: "List their values too.")
    var values = false

    @Option(help: "The most records to list.")
    var limit: UInt = 1_000

    @Argument(help: ArgumentHelp("The earlier moment.", valueName: "a"))
    var first: String

    @Argument(help: ArgumentHelp("The later moment.", valueName: "b"))
    var second: String

    private struct Version: Encodable {
        var revision: Int64
        var time: UTCTime
        var value: String?
    }

    private struct Difference: Encodable {
        var keyspace: String
        var key: String
        var change: StateDiff.Change
        var before: Version?
        var after: Version?
        var actors: [String]
    }

    private struct Result: Encodable {
        var added: Int
        var changed: Int
        var removed: Int
        var counts: [StateDiff.Counts]
        var records: [Difference]?
        var recordsOmitted: Int?
    }

    /// nil if the text names a backup instead.
    private static func moment(_ text: String) throws -> RestoreTarget? {
        if text == "latest" { return .latest }
        if let target = UInt64(text).map(RestoreTarget.manifest) ?? TargetOptions.revision(text) {
            return target
        }
        guard !text.contains("://"), !FileManager.default.fileExists(atPath: text) else {
            return nil
        }
        do throws(UTCTime.ParseFailure) { return .time(try UTCTime(parsing: text)) } catch {
            throw ValidationError(
                "'\(text)' \(error)" + (error == .noZone ? "" : ", and no backup has this path"))
        }
    }

    func run() async throws {
        try await reportingFailures {
            let moments = try [first, second].map { ($0, try Self.moment($0)) }
            let identities = try trust.identities(required: moments.contains { $1 != nil })
            var sources: [any RestoreSource] = []
            var shared: Chain?
            for (text, moment) in moments {
                if moment == nil, FileManager.default.fileExists(atPath: "\(text)/manifest.json") {
                    let point = try DirectorySource(try ArchiveReader(opening: text))
                    try await point.leaveOutPartialTransactions(trust.workspace)
                    sources.append(point)
                    continue
                }
                if moment != nil, shared == nil {
                    shared = try await trust.chain(
                        at: try await repository.location(),
                        for: Chain.Period(including: moments.compactMap(\.1)))
                }
                let chain: Chain
                if let shared, moment != nil {
                    chain = shared
                } else {
                    chain = try await trust.chain(at: try RepositoryLocation(parsing: text))
                }
                let keys = identities.isEmpty ? try trust.identities() : identities
                let keyspace = try selection.selection(repository.connection).keyspace
                let plan = try await RestorePlan(
                    moment ?? .latest, in: chain.focused(on: keyspace.map { [$0] }),
                    identities: keys)
                sources.append(
                    try await ChainSource(
                        plan, in: chain, identities: keys, workspace: trust.workspace))
            }
            try await compare(sources[0], sources[1])
        }
    }

    private func compare(_ a: any RestoreSource, _ b: any RestoreSource) async throws {
        let lists = records || values
        var listed: [Difference] = []
        func version(_ record: Record) -> Version {
            Version(
                revision: record.modRevision.rawValue,
                time: UTCTime(microseconds: record.timestamp.microseconds),
                value: values ? display(record.value) : nil)
        }
        var scope = try selection.selection(repository.connection)
        scope.actors = actors.filter
        let diff = try await StateDiff(a, b, selection: scope, workspace: trust.workspace) {
            found in
            guard lists, listed.count < limit else { return }
            listed.append(
                Difference(
                    keyspace: found.keyspace.name,
                    key: display((found.before ?? found.after)?.key ?? []), change: found.change,
                    before: found.before.map(version), after: found.after.map(version),
                    actors: found.actors))
        }
        let totals = [\StateDiff.Counts.added, \.changed, \.removed].map { field in
            diff.counts.reduce(0) { $0 + $1[keyPath: field] }
        }
        let omitted = totals.reduce(0, +) - listed.count
        var rows = diff.counts.map {
            [
                $0.keyspace, $0.group, "\($0.added)", "\($0.changed)", "\($0.removed)",
                "\($0.unchanged)",
            ]
        }
        rows.append(["\(totals[0]) added, \(totals[1]) changed, \(totals[2]) removed"])
        for record in listed {
            let authors = record.actors.isEmpty ? "" : " by \(display(actors: record.actors))"
            rows.append(["\(record.change.rawValue) \(record.keyspace) \(record.key)\(authors)"])
            if let value = record.before?.value { rows.append(["  - \(value)"]) }
            if let value = record.after?.value { rows.append(["  + \(value)"]) }
        }
        if lists, omitted > 0 { rows.append(["and \(omitted) more; raise --limit"]) }
        try output.print(
            columns: ["KEYSPACE", "GROUP", "ADDED", "CHANGED", "REMOVED", "UNCHANGED"], rows: rows,
            json: Result(
                added: totals[0], changed: totals[1], removed: totals[2], counts: diff.counts,
                records: lists ? listed : nil,
                recordsOmitted: lists ? omitted : nil), inSnakeCase: true)
    }
}
