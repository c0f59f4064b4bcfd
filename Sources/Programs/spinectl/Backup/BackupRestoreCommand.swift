import Cryptography
import AccessModel
import ArgumentParser
import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import RecoveryUndo
import SnapshotArchive
import SpineClient
import StoreAPI
import WireProtocol

/// Restores a repository, a clear-text point or an etcd snapshot: into a running, empty cluster through
/// `spine.v1.Recovery`, or into data directories.
struct BackupRestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Restore a backup into a cluster or into data directories.",
        discussion: """
            The source is a repository, a clear-text recovery point, or a file from `etcdctl snapshot save`. Run the \
            same command again to continue after an interruption. --keyspace restores only the keyspaces that it names, \
            with commas between them; for an etcd snapshot, it names the keyspace to fill. To move from a cluster that \
            stays in use, see `spinectl mirror`.
            """,
        examples: [
            "spinectl backup restore dir --endpoints new:2379",
            "spinectl backup restore dir --keyspace notes --as old --endpoints db:2379",
            #"""
            spinectl backup restore s3://backups/prod --data-dir restored \
            --to-time 2026-03-01T09:30:00Z --admin-password-file password.txt \
            --identity identity.txt --signer signer.txt
            """#,
        ])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    @Flag(help: "Discard the data of an interrupted restore of another recovery point.")
    var discardInterrupted = false

    @Option(
        help: ArgumentHelp(
            "Restore offline into this new data directory. Repeat it for each member.",
            valueName: "dir"))
    var dataDir: [String] = []

    @Option(
        help: ArgumentHelp(
            "Turn authentication on, with this new password for root; - is standard input. A backup with users needs it, unless the cluster has authentication on.",
            valueName: "file"))
    var adminPasswordFile: String?

    @Option(
        help: ArgumentHelp(
            "Open these keyspaces one by one, each as soon as it is verified, while the others still load.",
            valueName: "name,…"))
    var first: String?

    @Option(
        name: .customLong("as"),
        help: ArgumentHelp(
            "Restore the one --keyspace into a cluster that is in use, as a new keyspace with this name.",
            valueName: "name"))
    var newName: String?

    @Flag(
        help: "Prepare, check and open the keyspaces, but leave their rows to runs with --member.")
    var byMembers = false

    @Option(
        help: ArgumentHelp(
            "Load only this member's share of a restore that --by-members has begun.",
            valueName: "name"))
    var member: String?

    @Option(
        help: ArgumentHelp(
            "Make holds only for writes up to this time, so that several runs agree while the archive grows.",
            valueName: "time"), transform: UTCTime.argument)
    var holdsUntil: UTCTime?

    @Flag(help: "After the loss of a shard: keep transactions that the backup has only in part.")
    var allowPartialTransactions = false

    @Option(
        help: ArgumentHelp(
            "Put the documents into this s3://BUCKET/PREFIX. (default: the cluster's, or else the backup's)",
            valueName: "url"))
    var documentBucket: String?

    @Flag(help: "Restore the backup of an encrypted cluster without encryption.")
    var allowUnencrypted = false

    @Flag(help: "Restore a FHIR base into a running cluster that has another time zone.")
    var allowOtherTimeZone = false

    @OptionGroup var holding: HoldOptions
    @OptionGroup var encryption: EncryptionKeyOptions
    @OptionGroup var target: TargetOptions
    @OptionGroup var point: RecoveryPointOptions

    private struct Restored: Encodable {
        var name: String
        /// The recovery point's revision.
        var revision: Int64
        /// The keyspace's revision after the jump; the first write gets the next one. Not known offline.
        var resumedRevision: UInt64?
        var versions: UInt64
        var digest: String
        var leases: Int
        /// The moment that was restored, if the source is a repository.
        var time: UTCTime?
        /// How many the backup has, the same in every keyspace; nil if it has no authentication.
        var users, roles: Int?
        /// Recovery holds, which `versions` and `digest` leave out; nil for none.
        var holds: Int?
        /// The same for marks.
        var marks: Int?
    }

    func validate() throws {
        guard holdsUntil == nil || !holding.noHolds else {
            throw ValidationError("give only one of --holds-until and --no-holds")
        }
        try encryption.check(hasDataDirectory: !dataDir.isEmpty)
        guard dataDir.isEmpty || !discardInterrupted else {
            throw ValidationError(
                "--discard-interrupted is for a running cluster; delete the --data-dir instead")
        }
        guard dataDir.isEmpty || first == nil else {
            throw ValidationError(
                "--first is for a running cluster; a data directory serves only once it is complete"
            )
        }
        guard
            [newName != nil, byMembers, member != nil, !dataDir.isEmpty].count(where: \.self) <= 1
        else {
            throw ValidationError("give only one of --as, --by-members, --member and --data-dir")
        }
        guard newName == nil || first == nil && adminPasswordFile == nil else {
            throw ValidationError(
                "--as restores one keyspace and no users: omit --first and --admin-password-file")
        }
        guard newName == nil || connection.namedKeyspace?.contains(",") == false else {
            throw ValidationError(
                "--as needs --keyspace, with the name of one keyspace in the backup")
        }
        guard member == nil || !discardInterrupted else {
            throw ValidationError("give --discard-interrupted to the run with --by-members")
        }
        let isDefault = [nil, ConnectionOptions.defaultEndpoints].contains(
            connection.namedEndpoints)
        guard dataDir.isEmpty || isDefault else {
            throw ValidationError("give only one of --endpoints (online) and --data-dir (offline)")
        }
        guard dataDir.isEmpty || connection.namedContext == nil else {
            throw ValidationError("give only one of --context (online) and --data-dir (offline)")
        }
        if dataDir.isEmpty { try connection.requireNamedCluster() }
        guard Set(dataDir.map { URL(fileURLWithPath: $0).standardized.path }).count == dataDir.count
        else { throw ValidationError("a --data-dir is given twice") }
    }

    func run() async throws {
        try await reportingFailures {
            let keys = try await encryption.settings()
            let administrator = try adminPasswordFile.map {
                try Administrator(
                    password: try PasswordOptions.read($0, option: "--admin-password-file"))
            }
            var restore = RestoreOperation(to: target.target, named: point.path)
            restore.first = try first.map { try KeyspaceSelection(parsing: $0, of: "--first") }
            restore.newKeyspace = try newKeyspace()
            (restore.administrator, restore.member, restore.isByMembers) = (
                administrator, member, byMembers
            )
            (restore.point, restore.isTargetGiven) = (target.point, target.isGiven)
            restore.manifestSha256 = point.expectedDigest.map { "\($0)" }
            (restore.holding, restore.holdsUntil) = (holding.policy, holdsUntil)
            restore.allowsPartialTransactions = allowPartialTransactions
            restore.discardsInterrupted = discardInterrupted
            restore.allowsOtherTimeZone = allowOtherTimeZone
            (restore.dataDirectories, restore.encryption) = (dataDir, keys)
            (restore.documentBucket, restore.allowsUnencrypted) = (documentBucket, allowUnencrypted)
            let workspace = point.trust.workspace
            let backup = try await backup(workspace)
            if case .repository = backup { restore.selection = try selection() }
            if let name = restore.newKeyspace {
                warnOfAbsoluteLinks(to: connection.keyspace, copiedAs: name.name)
            }
            let done = try await restore.run(from: backup, on: connection, workspace)
            try report(
                done.source, at: done.time, done.states, as: restore.newKeyspace, administrator)
            guard done.lostDocuments.isEmpty else {
                throw BackupProblem(
                    .missing,
                    "the records are restored, but neither the bucket nor a backup has the documents of \(done.lostDocuments.resources)"
                )
            }
        }
    }

    // Swift 6.3.1's optimiser crashes on `run` with the next two functions inside it.
    @inline(never) private func newKeyspace() throws -> KeyspaceID? {
        guard let newName else { return nil }
        return try RenamedSource.target(
            named: newName, for: try selection()?.keyspaces[0] ?? .default)
    }

    @inline(never) private func report(
        _ source: any RestoreSource, at time: UTCTime?, _ states: [RestoreState],
        as renamed: KeyspaceID?, _ administrator: Administrator?
    ) throws {
        var restored = source.keyspaces.map(\.withoutHolds).map {
            Restored(
                name: $0.id.name, revision: $0.point.revision.rawValue, versions: $0.rowCount,
                digest: "\($0.digest)",
                leases: $0.metadata.leases.count, time: time, users: source.policy?.users.count,
                roles: source.policy?.roles.count)
        }
        for (index, state) in states.enumerated() {
            restored[index].resumedRevision = state.resumedRevision
        }
        for (index, keyspace) in source.keyspaces.enumerated() {
            if keyspace.holds.count > 0 { restored[index].holds = keyspace.holds.count }
            if keyspace.holds.marks > 0 { restored[index].marks = keyspace.holds.marks }
        }
        restored = restored.indices.filter {
            !source.keyspaces[$0].isClosed && (states.isEmpty || states[$0] != RestoreState.none)
        }.map { restored[$0] }
        let settings: [String] =
            source.settings.map { all in
                all.chosen.map { "\($0.rawValue) \($0.abbreviating(all[$0]))" }
            } ?? []
        let settingsNote: String? =
            settings.isEmpty ? nil : "the backup's settings: \(settings.joined(separator: ", "))"
        let holds: Int = source.keyspaces.reduce(0) { $0 + $1.holds.count }
        var notes: [String?] = [
            time.map { "state as of \($0)" },
            settingsNote,
            HoldOptions.note(holds),
            HoldOptions.note(marks: source.keyspaces.reduce(0) { $0 + $1.holds.marks }),
            source.policy.map {
                "the backup has \($0.users.count.counting("user")) and \($0.roles.count.counting("role")); a restored user is locked until `spinectl user passwd`, or `user unlock` for one with only a certificate"
            },
            source.policy.map {
                $0.enforcesRecordPolicy
                    ? "the record policy is on, as in the backup"
                    : "the record policy was off in the backup; see `spinectl auth record-policy`"
            },
            administrator.map { _ in
                "authentication is on; log in as root with the new password"
            },
            renamed.map {
                "the permissions for the name \($0) apply"
                    + ($0.isFHIR
                        ? "; its Subscriptions stay off until `spinectl backup release`" : "")
            } ?? "FHIR Subscriptions and archiving stay off until `spinectl backup release`",
            dataDir.isEmpty
                ? "restored, and serving"
                : "restored; start each member of a new cluster on one directory",
        ]
        if let member {
            notes = [
                "the share of \(printable(member)) is loaded; the run with --by-members opens it"
            ]
        }
        try output.print(
            columns: ["KEYSPACE", "REVISION", "VERSIONS", "DIGEST"]
                + (dataDir.isEmpty && member == nil ? ["RESUMED AT"] : []),
            rows: restored.map {
                [$0.name, "\($0.revision)", "\($0.versions)", $0.digest]
                    + ($0.resumedRevision.map { ["\($0)"] } ?? [])
            }
                + notes.compactMap { $0.map { [$0] } }, json: restored, inSnakeCase: true)
    }

    private func backup(_ workspace: Workspace) async throws -> RestoreOperation.Backup {
        let kind = try point.kind()
        guard case .repository(let location) = kind else {
            guard !byMembers, member == nil else {
                throw BackupProblem(
                    .refused,
                    "--by-members and --member need a repository, and \(point.path) is not one")
            }
            guard target.toTime == nil, target.toRevision == nil, target.point == nil else {
                throw BackupProblem(
                    .unreachable,
                    "\(point.path) holds one moment only: omit --to-time, --to-revision and --point"
                )
            }
            guard holding.excluded.isEmpty, holdsUntil == nil else {
                throw BackupProblem(
                    .refused,
                    "\(point.path) has no later writes: omit --exclude, --exclude-actor and --holds-until"
                )
            }
            guard case .etcdSnapshot = kind else {
                let (selection, whole) = (try selection(), try clearTextSource())
                if !allowPartialTransactions {
                    try await whole.leaveOutPartialTransactions(workspace)
                }
                guard let selection else { return .opened(whole) }
                return .opened(try SelectedSource(whole, selection, workspace: workspace))
            }
            return .opened(
                try point.etcdSource(keyspace: connection.backedUpKeyspace() ?? .default))
        }
        return .repository(try await point.trust.reader { location })
    }

    private func selection() throws -> KeyspaceSelection? {
        var selection = try connection.namedKeyspace.map {
            try KeyspaceSelection(parsing: $0, of: "--keyspace")
        }
        selection?.namesOthers = newName == nil
        return selection
    }

    /// The whole point is checked before the cluster is told anything.
    private func clearTextSource() throws -> DirectorySource {
        guard FileManager.default.fileExists(atPath: point.path) else {
            throw BackupProblem(.missing, "cannot open \(point.path): No such file or directory")
        }
        let report = point.verify(for: .restore)
        guard report.isValid else {
            for problem in report.problems { complain("\(problem)") }
            throw BackupProblem(
                .malformed, "\(point.path) is not a valid recovery point; nothing was restored")
        }
        return try DirectorySource(
            try ArchiveReader(opening: point.path, expectedManifest: report.manifestDigest))
    }
}

/// RPC: `spine.v1.Backup/Release`.
struct BackupReleaseCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "release",
        abstract: "Let a restored cluster resume FHIR Subscriptions and archiving.",
        examples: ["spinectl backup release --endpoints new:2379"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    mutating func validate() throws {
        connection.ignoreKeyspace(for: "backup release")
        try connection.requireNamedCluster()
    }

    func run() async throws {
        try await BackupCommand.change(BackupCommand.releasePath, connection, output)
    }
}
