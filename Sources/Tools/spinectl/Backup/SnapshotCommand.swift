import ArgumentParser

struct SnapshotCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "snapshot",
        abstract: "Create, verify and restore recovery points.",
        examples: ["spinectl snapshot create backup"],
        subcommands: [
            SnapshotCreateCommand.self, SnapshotVerifyCommand.self, SnapshotRestoreCommand.self,
            SnapshotAbortCommand.self, SnapshotReleaseCommand.self, SnapshotOpenEmptyCommand.self,
        ])
}
