import ArgumentParser
import Foundation

/// The operators' CLI: one file per verb; what verbs share is `ConnectionOptions` and `Output`.
///
/// Exit codes: 0 done; 1 refused, or nobody could be reached: certainly not done; 2 `doctor` could
/// not make a check; 3 the outcome of a write is not known; 64 the command line is wrong.
@main
struct Spinectl: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "spinectl",
        abstract: "Reads, writes and looks after a Spine record store.",
        version: "spinectl 0.2.0-dev",
        subcommands: [
            PutCommand.self, GetCommand.self, DeleteCommand.self, TxnCommand.self,
            AuthCommand.self, UserCommand.self, RoleCommand.self, AuditCommand.self,
            ApprovalCommand.self,
            QueryCommand.self, HistoryCommand.self, StatusCommand.self, MembersCommand.self,
            MemberCommand.self, KeyspaceCommand.self, ZonesCommand.self, AutopilotCommand.self,
            AlarmCommand.self, CapacityCommand.self,
            ShardCommand.self, MirrorCommand.self,
            RetentionCommand.self,
            HoldCommand.self, SnapshotCommand.self, BackupCommand.self, DrillCommand.self,
            UpgradeCommand.self, FHIRCommand.self, PDSCommand.self, CertCommand.self,
            DoctorCommand.self, DebugCommand.self, ContextCommand.self,
        ])

    static func main() async {
        await main(ArgumentOrder.verbFirst(Array(CommandLine.arguments.dropFirst()), of: self))
    }
}

@Sendable func complain(_ line: String) {
    FileHandle.standardError.write(Data("spinectl: \(line)\n".utf8))
}
