import ArgumentParser
import BackupRepository
import Primitives
import RecoveryUndo
import SpineClient
import WireProtocol
import RecoveryRestore

/// RPCs: `spine.v1.Backup/CheckDocuments`, `GetDocumentReport` and `AdoptDocuments` (docs/operations/document-care.md).
struct DocumentsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "documents",
        abstract: "Check the document bucket, and repair it from backups.",
        examples: ["spinectl documents check"],
        subcommands: [Check.self, Repair.self, Adopt.self])

    struct DepthOptions: ParsableArguments {
        @Flag(
            help:
                "Compare only the sizes of the objects, and read only those known to be damaged.")
        var quick = false
    }

    struct Check: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check", abstract: "Have the cluster read every document now.",
            discussion: "The exit code is 1 if any is missing or altered, or if a base is closed.",
            examples: ["spinectl documents check --quick"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions
        @OptionGroup var depth: DepthOptions

        mutating func validate() throws { connection.ignoreKeyspace(for: "documents check") }

        func run() async throws {
            try await reportingFailures {
                let report = try await connection.run {
                    try await $0.checkDocuments(readingAll: !depth.quick)
                }
                try DocumentsCommand.show(report, output)
            }
        }
    }

    struct Repair: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "repair",
            abstract: "Restore missing and altered documents from the backups.",
            discussion:
                "It writes to the cluster's bucket with this command's AWS credentials. The exit code is 1 if damage remains.",
            examples: [
                "spinectl documents repair --identity identity.txt --signer signer.txt"
            ])

        @OptionGroup var repository: RepositoryOptions
        @OptionGroup var trust: TrustOptions
        @OptionGroup var output: OutputOptions
        @OptionGroup var depth: DepthOptions

        func validate() throws { try repository.refuseKeyspace(for: "documents repair") }

        func run() async throws {
            try await reportingFailures {
                let repair = DocumentRepair(
                    from: try await trust.reader(at: repository.location), on: repository.connection
                )
                guard let (repaired, report) = try await repair.run(readingAll: !depth.quick) else {
                    throw BackupProblem(.refused, "the setting document-bucket names no bucket")
                }
                try DocumentsCommand.show(report, repaired: repaired, output)
            }
        }
    }

    struct Adopt: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "adopt",
            abstract: "Declare that no other cluster uses this cluster's folder.",
            discussion:
                "A restored cluster shares its source's folder, and neither deletes anything there. After this command, the objects that only the other cluster needs are deleted.",
            examples: ["spinectl documents adopt --endpoints new:2379"])

        @OptionGroup var connection: ConnectionOptions
        @OptionGroup var output: OutputOptions

        mutating func validate() throws {
            connection.ignoreKeyspace(for: "documents adopt")
            try connection.requireNamedCluster()
        }

        func run() async throws {
            try await reportingFailures {
                let report = try await connection.run { try await $0.adoptDocuments() }
                try DocumentsCommand.show(report, needsAllBases: false, output)
            }
        }
    }

    private struct Summary: Encodable {
        struct Damaged: Encodable {
            var base, resource, problem: String
        }

        var documents, bytes, readBytes, missing, altered, orphans, deleted: UInt64
        var otherClusters: UInt32
        var repaired: Int?
        var damaged: [Damaged]
        var closedBases: [String]
    }

    private static func show(
        _ report: Spine_V1_DocumentReport, repaired: Int? = nil, needsAllBases: Bool = true,
        _ output: OutputOptions
    ) throws {
        let summary = Summary(
            documents: report.documents, bytes: report.bytes, readBytes: report.readBytes,
            missing: report.missing, altered: report.altered, orphans: report.orphans,
            deleted: report.deleted, otherClusters: report.otherClusters, repaired: repaired,
            damaged: report.damaged.map {
                Summary.Damaged(base: $0.base, resource: $0.resource, problem: $0.problem)
            }, closedBases: report.closedBases)
        var lines: [String] = report.damaged.map {
            printable("DAMAGED \($0.base)/\($0.resource): \($0.problem)")
        }
        if let repaired { lines.append("repaired \(repaired.counting("document"))") }
        lines.append(
            "\(Int(clamping: report.documents).counting("document")) (\(report.bytes) bytes): \(report.missing) missing, \(report.altered) altered"
        )
        lines.append("unused objects: \(report.deleted) deleted, \(report.orphans) waiting")
        try output.print(columns: [], rows: lines.map { [$0] }, json: summary, inSnakeCase: true)
        if !report.collectionFailure.isEmpty {
            complain(
                "warning: unused objects cannot be deleted: \(printable(report.collectionFailure))")
        }
        if report.otherClusters > 0 {
            complain(
                "warning: another cluster has used this folder, so nothing is deleted; see `spinectl documents adopt --help`"
            )
        }
        if let omission = report.omission.map({ printable($0) }) {
            if needsAllBases, report.damagedCount == 0 { throw refusal(omission) }
            complain("warning: \(omission)")
        }
        guard report.damagedCount > 0 else { return }
        throw refusal(
            repaired == nil
                ? "`spinectl documents repair` restores them from the backups"
                : "these backups have no intact copy of them; try another copy of the repository")
    }
}
