import ArgumentParser
import BackupRepository
import ObjectStorage
import Primitives
import RecoveryRepository

struct BackupListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "List the recovery points and restorable periods.",
        examples: ["spinectl backup list --repository s3://backups/prod --signer signer.txt"])

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var output: OutputOptions

    @Flag(help: "List the archive's segments too.")
    var all = false

    private struct Manifest: Encodable {
        var sequence: UInt64
        var kind: ChainManifest.Kind
        var origin: ChainManifest.Origin
        /// Of a differential point.
        var base: UInt64?
        var covered: UTCTime
        var stored: UTCTime
        var keepUntil: UTCTime
        var revisions: [String: Int64]
        var versions: UInt64
        var bytes: Int
        var agreed: Bool
        var sha256: String
    }

    private struct Period: Encodable {
        var from: UTCTime
        var to: UTCTime
    }

    private struct Listing: Encodable {
        var points: [Manifest]
        var segments: [Manifest]?
        var segmentCount: Int
        var restorable: [Period]
        var problems: [String]
        var pins: [Pin]
    }

    mutating func validate() { repository.connection.ignoreKeyspace(for: "backup list") }

    private func read(_ location: RepositoryLocation) async throws -> (
        Chain, (segments: Int, restorable: [ClosedRange<UTCTime>], problems: [BackupProblem])
    ) {
        let workspace = trust.workspace
        if !all,
            let quick = try await CatalogueListing(
                of: try location.open(reportingTo: workspace.warn), trust: try trust.trust(),
                now: .now,
                workspace: workspace)
        {
            quick.chain.warnings.forEach(workspace.warn)
            workspace.note(
                "the periods are from the catalogue; --all checks every manifest, and that its packs exist"
            )
            return (quick.chain, (quick.segments, quick.restorable, []))
        }
        let chain = try await trust.chain(at: location, warnsOfProblems: false)
        let missing = try await MissingPacks(in: chain)
        return (
            chain,
            (
                chain.entries.count { $0.kind == .segment },
                chain.omitting(manifests: missing.manifests).restorable,
                chain.problems.map(\.problem) + missing.problems
            )
        )
    }

    func run() async throws {
        try await reportingFailures {
            let (chain, summary) = try await read(try await repository.location())
            let listed = chain.entries.filter { all || $0.kind == .point }.map {
                Manifest(
                    sequence: $0.sequence, kind: $0.kind, origin: $0.origin,
                    base: $0.base?.sequence, covered: $0.covered,
                    stored: $0.listed.stored,
                    keepUntil: $0.keepUntil,
                    revisions: Dictionary(
                        uniqueKeysWithValues: $0.parts.map { ($0.name, $0.revisions.upperBound) }),
                    versions: $0.rowCount, bytes: $0.bytes, agreed: $0.isAgreed, sha256: $0.sha256)
            }
            let listing = Listing(
                points: listed.filter { $0.kind == .point },
                segments: all ? listed.filter { $0.kind == .segment } : nil,
                segmentCount: summary.segments,
                restorable: summary.restorable.map {
                    Period(from: $0.lowerBound, to: $0.upperBound)
                },
                problems: summary.problems.prefix(1_000).map(\.description),
                pins: try await Pin.all(in: chain.store))
            let findings: [String] =
                listing.pins.map(\.description) + listing.problems.map { "PROBLEM \($0)" }
            let rows = listed.map { manifest in
                [
                    "\(manifest.sequence)",
                    manifest.base.map { "differential on \($0)" } ?? manifest.kind.rawValue,
                    manifest.origin.rawValue,
                    "\(manifest.covered)", "\(manifest.stored)",
                    manifest.revisions.sorted { $0.key < $1.key }.map { "\($0)=\($1)" }.joined(
                        separator: " "), "\(manifest.versions)", "\(manifest.bytes)",
                ]
            }
            try output.print(
                columns: [
                    "N", "KIND", "ORIGIN", "COVERS", "STORED", "REVISIONS", "VERSIONS", "BYTES",
                ],
                rows: rows + [["\(listing.segmentCount) archive segments"]]
                    + listing.restorable.map { [($0.from...$0.to).asRestorable] }
                    + findings.map { [$0] },
                json: listing, inSnakeCase: true)
        }
    }
}

struct BackupAuditCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit",
        abstract: "List objects whose lock is missing or ends too early.",
        discussion: "The exit code is 1 if there are any.",
        examples: ["spinectl backup audit --repository s3://backups/prod --signer signer.txt"])

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var output: OutputOptions

    private struct Result: Encodable {
        var objects: Int
        var supportsLocks: Bool
        var governanceLocks: Int
        var overlaidManifests: Int
        var findings: [LockAudit.Finding]
        var findingsOmitted: Int
    }

    mutating func validate() { repository.connection.ignoreKeyspace(for: "backup audit") }

    func run() async throws {
        try await reportingFailures {
            let chain = try await trust.chain(at: try await repository.location())
            let audit = try await LockAudit(chain, now: .now, workspace: trust.workspace)
            if !audit.supportsLocks {
                trust.workspace.warn(
                    "\(chain.store) cannot lock objects: anybody who can write to it can delete them"
                )
            }
            if audit.governed > 0 {
                trust.workspace.warn(
                    "\(audit.governed) locks are in governance mode, which a privileged user can lift"
                )
            }
            let count = audit.findings.count + audit.findingsOmitted
            try output.print(
                columns: count == 0 ? [] : ["OBJECT", "NEEDED UNTIL", "FINDING"],
                rows: audit.findings.map { [$0.object, $0.neededUntil.wholeSeconds, $0.finding] }
                    + [
                        [
                            "\(audit.objects - count) of \(audit.objects) objects are locked for as long as they are needed"
                        ]
                    ],
                json: Result(
                    objects: audit.objects, supportsLocks: audit.supportsLocks,
                    governanceLocks: audit.governed,
                    overlaidManifests: chain.overlaid, findings: audit.findings,
                    findingsOmitted: audit.findingsOmitted),
                inSnakeCase: true)
            if !chain.problems.isEmpty {
                complain(
                    "the audit is incomplete: the chain has \(chain.problems.count.counting("problem")); see `spinectl backup list`"
                )
            }
            if count > 0 || !chain.problems.isEmpty { throw ExitCode(1) }
        }
    }
}

struct BackupPruneCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "prune",
        abstract:
            "Delete backups that are past --keep, and not locked, pinned or needed.",
        discussion:
            "Run it with the pruning role, never with the cluster's. With --identity the point's rows are checked too.",
        examples: [
            #"""
            spinectl backup prune --repository s3://backups/prod --signer signer.txt \
            --dry-run
            """#
        ]
    )

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var output: OutputOptions

    @Flag(help: "Only print what would be deleted.")
    var dryRun = false

    private struct Result: Encodable {
        var dryRun: Bool
        var keptPoint: UInt64?
        var verifiedPoint: UInt64?
        var manifests: Int
        var packs: Int
        var documents: Int
        var bytes: Int
        var lockedPacks: Int
        var failures: [String]
        var pins: [Pin]
        var extendedManifests: Int
    }

    mutating func validate() { repository.connection.ignoreKeyspace(for: "backup prune") }

    func run() async throws {
        try await reportingFailures {
            let identities = try trust.identities(required: false)
            let chain = try await trust.chain(at: try await repository.location())
            let pruned = try await Pruner(
                chain, identities: identities, now: .now, isDryRun: dryRun,
                workspace: trust.workspace)
            guard let oldest = pruned.keptPoint, let point = pruned.verifiedPoint else {
                throw BackupProblem(
                    .refused,
                    "no recovery point verifies that could become the oldest; nothing was deleted")
            }
            try output.print(
                columns: [],
                rows: [
                    [
                        "\(dryRun ? "would delete" : "deleted") \(pruned.manifests) manifests and \(pruned.packs) packs"
                            + (pruned.documents > 0
                                ? ", and \(pruned.documents.counting("document"))" : "")
                            + " (\(pruned.bytes) bytes)"
                    ],
                    [
                        "point \(point) verifies and stays"
                            + (oldest < point ? "; the oldest point that stays is \(oldest)" : "")
                            + (pruned.locked > 0
                                ? "; \(pruned.locked) older packs are still locked" : "")
                    ],
                ],
                json: Result(
                    dryRun: dryRun, keptPoint: oldest, verifiedPoint: point,
                    manifests: pruned.manifests,
                    packs: pruned.packs, documents: pruned.documents, bytes: pruned.bytes,
                    lockedPacks: pruned.locked,
                    failures: pruned.failures, pins: pruned.pins, extendedManifests: pruned.extended
                ),
                inSnakeCase: true)
            for pin in pruned.pins { complain("\(pin)") }
            if pruned.extended > 0 {
                complain(
                    "a raised --keep or --keep-archive keeps \(pruned.extended.counting("older manifest"))"
                )
            }
            for failure in pruned.failures { complain("failed to delete an object: \(failure)") }
            if !pruned.failures.isEmpty { throw ExitCode(1) }
        }
    }
}

extension ClosedRange<UTCTime> {
    /// A point of an empty cluster also holds the state at every earlier time.
    var asRestorable: String {
        "restorable from \(lowerBound.microseconds == 0 ? "start" : "\(lowerBound)") to \(upperBound)"
    }
}
