import ArgumentParser
import ProductVersion
import RecoveryUndo

/// The operators' CLI: one file per verb; what verbs share is `ConnectionOptions` and `Output`.
///
/// Exit codes: 0 done; 1 refused, or nobody could be reached: certainly not done; 2 `doctor` could
/// not make a check, or a list is incomplete; 3 the outcome of a write is not known; 64 the command line is wrong;
/// 74 done, but standard output could not be written.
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
                subcommands: [
                    FHIRCommand.self, PDSCommand.self, EPSCommand.self, ODSCommand.self,
                    TerminologyCommand.self,
                ]),
            CommandGroup(
                name: "Monitoring",
                subcommands: [
                    StatusCommand.self, DoctorCommand.self, AlarmCommand.self, CapacityCommand.self,
                    DebugCommand.self,
                ]),
            CommandGroup(
                name: "Cluster",
                subcommands: [
                    MemberCommand.self, ZonesCommand.self,
                    AutopilotCommand.self, UpgradeCommand.self, SettingsCommand.self,
                ]),
            CommandGroup(
                name: "Keyspace",
                subcommands: [
                    KeyspaceCommand.self, ShardCommand.self, DoubtCommand.self, MirrorCommand.self,
                    RetentionCommand.self,
                ]),
            CommandGroup(
                name: "Backup and recovery",
                subcommands: [
                    BackupCommand.self, RecoverCommand.self, StandbyCommand.self,
                    DocumentsCommand.self,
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
        StandardStreams.prepare()
        let words = normalised(Array(CommandLine.arguments.dropFirst()))
        let parser = root(for: words)
        do {
            var command = try parser.parseAsRoot(words)
            if var command = command as? any AsyncParsableCommand {
                try await command.run()
            } else {
                try command.run()
            }
        } catch let error where parser.exitCode(for: error) == .success {
            // Help, the version or a completion script.
            let text: String =
                words == ["help", "connection"]
                ? VerbHelp.connection
                : VerbHelp.arranged(parser.fullMessage(for: error), of: command(namedBy: words))
            if !text.isEmpty { print(text) }
        } catch {
            _ = StandardStreams.finish()
            let text: String = VerbHelp.arranged(error: parser.fullMessage(for: error))
            if !text.isEmpty { StandardStreams.writeError(text + "\n") }
            parser.exit(withError: parser.exitCode(for: error))
        }
        parser.exit(withError: StandardStreams.finish())
    }

    /// The command line as the parser takes it.
    static func normalised(_ arguments: [String]) -> [String] {
        ArgumentOrder.verbFirst(arguments, of: self)
    }

    static func command(namedBy words: [String]) -> any ParsableCommand.Type {
        var command: any ParsableCommand.Type = self
        for index in ArgumentOrder.verbIndices(in: words) {
            guard let next = command.subcommand(named: words[index]) else { break }
            command = next
        }
        return command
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
    StandardStreams.writeError("spinectl: \(line)\n")
}

/// Prints the line, and returns the exit code of a request that was certainly not carried out.
func refusal(_ line: String) -> ExitCode {
    complain(line)
    return ExitCode(1)
}
