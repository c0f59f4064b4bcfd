import ArgumentParser
import SpineClient
import WireProtocol

/// What stops writes, and its end: docs/operations/space.md. RPC: `etcdserverpb.Maintenance/Alarm`.
struct AlarmCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "alarm", abstract: "List and clear alarms.",
        examples: ["spinectl alarm list"],
        subcommands: [AlarmListCommand.self, AlarmDisarmCommand.self])

    struct Row: Encodable {
        var member: String
        var alarm: String

        init(_ alarm: ClusterAlarm) {
            member = hexadecimal(alarm.member)
            self.alarm = alarm.kind.rawValue
        }

        init(_ clock: MemberClock) {
            member = hexadecimal(clock.member)
            alarm = "CLOCK"
        }

        init(backup status: Spine_V1_BackupStatus) {
            member = hexadecimal(status.archiver)
            alarm = "BACKUP"
        }
    }

    /// CLOCK is not one of etcd's alarms, because etcdctl calls every member unhealthy during one.
    static func clockAlarms(_ client: SpineClient) async throws -> [Row] {
        (try await client.clocks() ?? []).filter(\.hasAlarm).map(Row.init)
    }

    /// BACKUP is not one of etcd's alarms either, and stops no write.
    static func backupAlarms(_ client: SpineClient) async throws -> [Row] {
        guard let status = try await client.backupStatus(), !status.alarm.isEmpty else { return [] }
        return [Row(backup: status)]
    }

    static func print(_ rows: [Row], _ output: OutputOptions) throws {
        try output.print(
            columns: ["MEMBER", "ALARM"], rows: rows.map { [$0.member, $0.alarm] }, json: rows)
    }
}

struct AlarmListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List the active alarms.",
        examples: ["spinectl alarm list"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            let alarms = try await client.alarms().map(AlarmCommand.Row.init)
            let others =
                try await AlarmCommand.clockAlarms(client) + AlarmCommand.backupAlarms(client)
            try AlarmCommand.print(alarms + others, output)
        }
    }
}

struct AlarmDisarmCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "disarm",
        abstract: "Clear all alarms and list them.",
        discussion: "An alarm whose cause remains is raised again.",
        examples: ["spinectl alarm disarm"])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        try await connection.runOnCluster { client in
            let alarms = try await client.alarms()
            for alarm in alarms { try await client.endAlarm(alarm) }
            try AlarmCommand.print(alarms.map(AlarmCommand.Row.init), output)
            for row in try await AlarmCommand.clockAlarms(client) {
                complain("alarm CLOCK of member \(row.member) stays until its clock is corrected")
            }
            if try await !AlarmCommand.backupAlarms(client).isEmpty {
                complain("alarm BACKUP stays until backups succeed; see `spinectl backup status`")
            }
        }
    }
}
