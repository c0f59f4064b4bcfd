import ArgumentParser
import Foundation
import ProductVersion
import RecoveryTools

/// The operators' CLI: one file per verb; what verbs share is `ConnectionOptions` and `Output`.
///
/// Exit codes: 0 done; 1 refused, or nobody could be reached: certainly not done; 2 `doctor` could
/// not make a check, or a list is incomplete; 3 the outcome of a write is not known; 64 the command line is wrong.
@main
struct Spinectl: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "spinectl",
        abstract: "Read, write and administer a Spine record store.",
        discussion: """
            Developers need the data and FHIR subcommands. Operators need those from monitoring to \
            backup, and access administrators those for security. The help of each has examples.
            """,
        version: "spinectl \(ProductVersion.number) (commit \(ProductVersion.commit))",
        groupedSubcommands: [
            CommandGroup(
                name: "Data",
                subcommands: [
                    PutCommand.self, GetCommand.self, DeleteCommand.self, TxnCommand.self,
                    WatchCommand.self, LeaseCommand.self, QueryCommand.self, HistoryCommand.self,
                    FeedCommand.self, ReadSnapshotCommand.self,
                ]),
            CommandGroup(
                name: "FHIR and NHS",
                subcommands: [FHIRCommand.self, PDSCommand.self, EPSCommand.self, ODSCommand.self]),
            CommandGroup(
                name: "Monitoring",
                subcommands: [
                    StatusCommand.self, DoctorCommand.self, AlarmCommand.self, CapacityCommand.self,
                    DebugCommand.self,
                ]),
            CommandGroup(
                name: "Cluster",
                subcommands: [
                    MemberCommand.self, MembersCommand.self, ZonesCommand.self,
                    AutopilotCommand.self, UpgradeCommand.self, SettingsCommand.self,
                ]),
            CommandGroup(
                name: "Keyspace",
                subcommands: [
                    KeyspaceCommand.self, ShardCommand.self, DoubtCommand.self, MirrorCommand.self,
                    RetentionCommand.self, HoldCommand.self,
                ]),
            CommandGroup(
                name: "Backup and recovery",
                subcommands: [
                    RecoverCommand.self, BackupCommand.self, SnapshotCommand.self,
                    DrillCommand.self, DocumentsCommand.self,
                ]),
            CommandGroup(
                name: "Security",
                subcommands: [
                    AuthCommand.self, UserCommand.self, RoleCommand.self, AuditCommand.self,
                    ApprovalCommand.self, SignerCommand.self,
                ]),
            CommandGroup(name: "Setup", subcommands: [ContextCommand.self, CertCommand.self]),
        ])

    static func main() async {
        let words = ArgumentOrder.verbFirst(Array(CommandLine.arguments.dropFirst()), of: self)
        await root(for: words).main(words)
    }

    /// ArgumentParser searches its whole tree of commands many times in each parse. A command line that starts with a
    /// verb gets a tree of that verb alone.
    static func root(for words: [String]) -> any AsyncParsableCommand.Type {
        func alone<Verb: ParsableCommand>(_: Verb.Type) -> any AsyncParsableCommand.Type {
            OneVerb<Verb>.self
        }
        guard let word = words.first, let verb = subcommand(named: word) else { return self }
        return alone(verb)
    }
}

private struct OneVerb<Verb: ParsableCommand>: AsyncParsableCommand {
    static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: Spinectl._commandName, version: Spinectl.configuration.version,
            subcommands: [Verb.self])
    }
}

@Sendable func complain(_ line: String) {
    guard RecoveryDirectoryArgument.log?.add(line) ?? true else { return }
    FileHandle.standardError.write(Data("spinectl: \(line)\n".utf8))
}

/// Prints the line, and returns the exit code of a request that was certainly not carried out.
func refusal(_ line: String) -> ExitCode {
    complain(line)
    return ExitCode(1)
}
