import ArgumentParser
import NodeRuntime
import Threading
import UnixSignals

/// The flags for encryption at rest (docs/operations/encryption.md).
struct EncryptionOptions: ParsableArguments {
    @Option(
        help:
            "Encrypt the data directory with the key in this file: 32 bytes, raw, hexadecimal or base64. SIGHUP reads it again and rotates."
    )
    var encryptionKeyFile: String?
    @Option(help: "A shell command that prints the encryption key, for example from a KMS.")
    var encryptionKeyCommand: String?
    @Option(
        help:
            """
            A file with the previous encryption key, to rotate at startup. Read only if the \
            current key does not open the directory.
            """
    )
    var encryptionPreviousKeyFile: String?
    @Option(help: "A shell command that prints the previous encryption key.")
    var encryptionPreviousKeyCommand: String?
    @Option(help: "Timeout in seconds for reading a key.")
    var encryptionKeyTimeout = KeySource.timeoutSecondsDefault
    @Option(help: "Limit on re-encrypting tables after a rotation or conversion.")
    var encryptionRewriteBytesPerSecond = EncryptionSettings.rewriteBytesPerSecondDefault
    @Flag(help: "Start without a key although the cluster is encrypted at rest.")
    var allowUnencrypted = false

    /// Reads the key. Returns nil without encryption.
    func apply(to configuration: inout NodeConfiguration) async throws -> KeyReloads? {
        configuration.allowsUnencrypted = allowUnencrypted
        let source = try KeySource(
            file: encryptionKeyFile, command: encryptionKeyCommand,
            timeoutSeconds: encryptionKeyTimeout)
        let previous = try KeySource(
            file: encryptionPreviousKeyFile, command: encryptionPreviousKeyCommand,
            prefix: "--encryption-previous-key", timeoutSeconds: encryptionKeyTimeout)
        guard let source else {
            guard previous == nil else {
                throw ConfigurationError(
                    "a previous key needs --encryption-key-file or --encryption-key-command; "
                        + "encryption cannot be turned off")
            }
            return nil
        }
        guard encryptionRewriteBytesPerSecond >= 1 << 20 else {
            throw ConfigurationError(
                "--encryption-rewrite-bytes-per-second: \(encryptionRewriteBytesPerSecond) must be "
                    + "at least \(1 << 20)")
        }
        let reloads = KeyReloads(signals: await UnixSignalsSequence(trapping: .sighup))
        var settings = try await offload {
            try EncryptionSettings(source: source, previous: previous)
        }
        settings.rewriteBytesPerSecond = encryptionRewriteBytesPerSecond
        configuration.encryption = settings
        return reloads
    }
}

/// SIGHUPs, which are kept until the node has started.
struct KeyReloads {
    let signals: UnixSignalsSequence

    func deliver(to node: Node) -> Task<Void, Never> {
        Task { [signals] in
            for await _ in signals { try? await offload { node.reloadEncryptionKey() } }
        }
    }
}
