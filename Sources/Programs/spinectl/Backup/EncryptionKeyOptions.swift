import ArgumentParser
import NodeRuntime
import Threading

/// The master key, for commands that read or write a data directory (docs/operations/encryption.md).
struct EncryptionKeyOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The key that encrypts the --data-dir, as spined takes it.", valueName: "file"))
    var encryptionKeyFile: String?

    @Option(help: ArgumentHelp("A shell command that prints that key.", valueName: "command"))
    var encryptionKeyCommand: String?

    @Option(help: ArgumentHelp("How long reading the key may take.", valueName: "seconds"))
    var encryptionKeyTimeout = KeySource.timeoutSecondsDefault

    func check(hasDataDirectory: Bool) throws {
        guard hasDataDirectory || encryptionKeyFile == nil && encryptionKeyCommand == nil else {
            throw ValidationError(
                "an encryption key applies only to --data-dir; backups are sealed with --recipient")
        }
    }

    /// Reads the key; nil if none is given.
    func settings() async throws -> EncryptionSettings? {
        let source = try KeySource(
            file: encryptionKeyFile, command: encryptionKeyCommand,
            timeoutSeconds: encryptionKeyTimeout)
        guard let source else { return nil }
        return try await offload { try EncryptionSettings(source: source) }
    }
}
