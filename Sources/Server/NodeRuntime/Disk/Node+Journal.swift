import Primitives

/// What the audit journal needs of the data directory.
extension Node {
    /// When the previous run began, if it has crashed.
    package var crashedRun: UTCTime? { sickness.runs.crashedRun }

    /// Seals a numbered entry as a log command is sealed, with shorter associated data. It is nil without encryption at rest.
    package var journalCipher:
        (
            seal: @Sendable (Bytes, UInt64) throws -> Bytes,
            open: @Sendable (Bytes, UInt64) -> Bytes?
        )?
    {
        guard let cipher = storage.directory.keys.map(LogCipher.init) else { return nil }
        @Sendable func name(_ number: UInt64) -> Bytes {
            withUnsafeBytes(of: number.littleEndian, Bytes.init)
        }
        return (
            { try cipher.seal($0, associated: name($1)) }, { cipher.open($0, associated: name($1)) }
        )
    }
}
