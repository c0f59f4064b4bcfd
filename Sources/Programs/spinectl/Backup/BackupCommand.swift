import ArgumentParser
import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecoveryRepository
import RecoveryUndo
import SpineClient
import WireProtocol

/// Scheduled backups (docs/operations/backup.md), and the tools that read them (docs/reference/recovery.md).
struct BackupCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Take, verify and restore backups, and undo bad writes.",
        discussion:
            "After an attack or a loss, start with `spinectl recover`, which runs these steps in order.",
        examples: ["spinectl backup status", "spinectl backup restore dir --endpoints new:2379"],
        groupedSubcommands: [
            CommandGroup(
                name: "Schedule",
                subcommands: [
                    BackupEnableCommand.self, BackupStatusCommand.self, BackupNowCommand.self,
                    BackupDisableCommand.self,
                ]),
            CommandGroup(
                name: "Repository",
                subcommands: [
                    BackupCreateCommand.self, BackupListCommand.self, BackupVerifyCommand.self,
                    BackupAuditCommand.self, BackupPruneCommand.self, BackupPinCommand.self,
                    BackupUnpinCommand.self, BackupCopyCommand.self, BackupRepairCommand.self,
                    BackupExportEtcdCommand.self,
                ]),
            CommandGroup(
                name: "Restore",
                subcommands: [
                    BackupRestoreCommand.self, BackupReleaseCommand.self,
                    BackupAbortRestoreCommand.self, BackupOpenEmptyCommand.self, DrillCommand.self,
                ]),
            CommandGroup(
                name: "Damage",
                subcommands: [
                    BackupTimelineCommand.self, BackupDiffCommand.self, BackupImpactCommand.self,
                    BackupRevertCommand.self, BackupReplayCommand.self, BackupHoldsCommand.self,
                ]),
        ])

    static let releasePath = MethodPath.Backup.release

    private struct Status: Encodable {
        var enabled: Bool
        var repository: String?
        var recipients: [String]?
        var fullEvery: String?
        var archiveInterval: String?
        var differentialEvery: String?
        var keep: String?
        var keepArchive: String?
        var lastDifferentialTime: UTCTime?
        var objectLock: String?
        var signer: String?
        var archiver: String?
        var lastPoint: UInt64?
        var lastPointTime: UTCTime?
        var pointAgeSeconds: Double?
        var archivedThrough: UTCTime?
        var archiveAgeSeconds: Double?
        var alarm: String?
        var paused: Bool
        var awaitsRelease: Bool
        var standby: Bool

        init(_ wire: Spine_V1_BackupStatus) {
            (enabled, paused, awaitsRelease) = (wire.hasSettings, wire.paused, wire.awaitsRelease)
            standby = wire.hasStandby
            signer = wire.signer.isEmpty ? nil : wire.signer
            guard enabled else { return }
            func span(_ seconds: Int64) -> String { "\(TimeSpan(duration: .seconds(seconds)))" }
            func time(_ microseconds: UInt64) -> UTCTime? {
                microseconds == 0 ? nil : UTCTime(microseconds: microseconds)
            }
            let (settings, now) = (wire.settings, UTCTime(microseconds: wire.nowUs))
            (repository, recipients, objectLock) = (
                settings.repository, settings.recipients, settings.objectLock
            )
            (fullEvery, archiveInterval) = (
                span(settings.fullEverySeconds), span(settings.archiveIntervalSeconds)
            )
            keep = span(settings.keepSeconds)
            differentialEvery =
                settings.differentialEverySeconds > 0
                ? span(settings.differentialEverySeconds) : nil
            keepArchive = settings.keepArchiveSeconds > 0 ? span(settings.keepArchiveSeconds) : nil
            lastDifferentialTime = time(wire.lastDifferentialUs)
            archiver = wire.archiver == 0 ? nil : hexadecimal(wire.archiver)
            (lastPointTime, archivedThrough) = (
                time(wire.lastPointUs), time(wire.archivedThroughUs)
            )
            lastPoint = lastPointTime.map { _ in wire.lastPointSequence }
            pointAgeSeconds = lastPointTime.map { max(0, now.seconds(since: $0)) }
            archiveAgeSeconds = archivedThrough.map { max(0, now.seconds(since: $0)) }
            alarm = wire.alarm.isEmpty ? nil : wire.alarm
        }

        var rows: [[String]] {
            func aged(_ time: UTCTime?, _ age: Double?) -> String? {
                time.map { "\($0) (\(spoken(age ?? 0)) ago)" } ?? (enabled ? "none yet" : nil)
            }
            let rows: [(String, String?)] = [
                ("backups", !enabled ? "disabled" : paused ? "paused after a restore" : "enabled"),
                ("repository", repository),
                ("recipients", recipients?.joined(separator: " ")), ("signer", signer),
                (
                    "schedule",
                    fullEvery.map {
                        "a point every \($0), a segment every \(archiveInterval ?? ""), kept for \(keep ?? "")"
                            + (keepArchive.map { " (segments for \($0))" } ?? "")
                            + (differentialEvery.map { "; a differential point every \($0)" } ?? "")
                    }
                ),
                ("object lock", objectLock), ("archiver", archiver),
                ("last point", aged(lastPointTime, pointAgeSeconds)),
                ("last differential", lastDifferentialTime?.description),
                ("archived through", aged(archivedThrough, archiveAgeSeconds)), ("ALARM", alarm),
                ("standby", standby ? "its backups start with its promotion" : nil),
                (
                    "restored",
                    (awaitsRelease || paused) && !standby
                        ? "Subscriptions or archiving are off until `spinectl backup release`"
                        : nil
                ),
            ]
            return rows.compactMap { name, value in value.map { [name, $0] } }
        }
    }

    static func change(
        _ path: String, _ connection: ConnectionOptions, _ output: OutputOptions,
        settings: Spine_V1_BackupSettings = Spine_V1_BackupSettings()
    ) async throws {
        try await connection.run { client in
            let wire = try await client.changeBackups(path, settings)
            if wire.settings.keepArchiveSeconds < settings.keepArchiveSeconds
                || wire.settings.differentialEverySeconds < settings.differentialEverySeconds
            {
                complain(
                    "warning: this member's release has no differential points or --keep-archive; run this again after the upgrade"
                )
            }
            let status = Status(wire)
            let released = path == releasePath ? [["released", "FHIR Subscriptions deliver"]] : []
            try output.print(
                columns: [], rows: released + status.rows, json: status, inSnakeCase: true)
        }
    }
}

/// RPC: `spine.v1.Backup/Enable`.
struct BackupEnableCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "enable",
        abstract: "Schedule recovery points and a continuous archive.",
        discussion:
            "The members use their own AWS credentials. A directory must be the same shared volume on all of them. While backups are enabled, options that are left out keep their values.",
        examples: [
            #"""
            spinectl backup enable --repository s3://backups/prod \
            --recipient "$(age-keygen -y identity.txt)"
            """#
        ]
    )

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    @Option(help: ArgumentHelp("A directory or s3://BUCKET/PREFIX.", valueName: "url"))
    var repository: String

    @OptionGroup var sealing: SealingOptions

    @Option(help: "The time between full recovery points. (default: 24h)")
    var fullEvery: TimeSpan?

    @Option(help: "The time between archive segments, up to 15m. (default: 5s)")
    var archiveInterval: TimeSpan?

    @Option(
        help: ArgumentHelp(
            "The time between differential points, which hold the changes since the last full point, or off. (default: 6h)",
            valueName: "time"))
    var differentialEvery: String?

    @Option(
        help:
            "How long every moment between the points stays restorable, up to --keep. (default: the value given before, or else --keep)"
    )
    var keepArchive: TimeSpan?

    /// 0 for off.
    private func differentialSeconds() throws -> Int64? {
        try differentialEvery.map { text in
            guard let seconds = text == "off" ? 0 : TimeSpan(argument: text)?.seconds,
                seconds > 0 || text == "off"
            else { throw ValidationError("--differential-every is a time such as 6h, or off") }
            return seconds
        }
    }

    mutating func validate() throws {
        connection.ignoreKeyspace(for: "backup enable")
        _ = try differentialSeconds()
        guard !sealing.recipient.isEmpty else {
            throw ValidationError("give at least one --recipient (age1…)")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let location = try RepositoryLocation(parsing: repository)
            let policy = try sealing.policy(for: location)
            let status = try await connection.run { try await $0.backupStatus() }
            let current = status.flatMap { $0.hasSettings ? $0.settings : nil }
            var schedule = BackupSchedule(
                to: location, recipients: policy.recipients.map(\.description))
            (schedule.fullEverySeconds, schedule.archiveIntervalSeconds) = (
                fullEvery?.seconds, archiveInterval?.seconds
            )
            (schedule.keepSeconds, schedule.keepArchiveSeconds) = (
                sealing.keep?.seconds, keepArchive?.seconds
            )
            schedule.differentialEverySeconds = try differentialSeconds()
            schedule.objectLock = sealing.locking.objectLock
            let settings = schedule.settings(replacing: current)
            try await BackupCommand.change(
                MethodPath.Backup.enable, connection, output, settings: settings)
            if let current, keepArchive == nil, current.keepArchiveSeconds > 0,
                settings.keepSeconds > current.keepSeconds
            {
                complain(
                    "warning: --keep-archive stays at \(current.keepArchiveSeconds)s, so `prune` still deletes the moments between older points; raise it too, or use `spinectl backup pin`"
                )
            }
        }
    }
}

/// RPC: `spine.v1.Backup/Status`.
struct BackupStatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Show the settings, signer, backup age and any alarm.",
        examples: ["spinectl backup status"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    mutating func validate() { connection.ignoreKeyspace(for: "backup status") }

    func run() async throws {
        try await BackupCommand.change(MethodPath.Backup.status, connection, output)
    }
}

/// RPC: `spine.v1.Backup/TakePoint`.
struct BackupNowCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "now", abstract: "Start a recovery point ahead of the schedule.",
        discussion:
            "The cluster writes it to its repository. Without a schedule, use `backup create`.",
        examples: ["spinectl backup now"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    mutating func validate() { connection.ignoreKeyspace(for: "backup now") }

    func run() async throws {
        try await BackupCommand.change(MethodPath.Backup.takePoint, connection, output)
    }
}

/// RPC: `spine.v1.Backup/Disable`.
struct BackupDisableCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "disable", abstract: "Stop scheduled backups. The repository is unchanged.",
        examples: ["spinectl backup disable"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    mutating func validate() { connection.ignoreKeyspace(for: "backup disable") }

    func run() async throws {
        try await BackupCommand.change(MethodPath.Backup.disable, connection, output)
    }
}
