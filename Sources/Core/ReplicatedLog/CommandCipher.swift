import Primitives

/// Encrypts commands, the only records of the log that hold clients' keys and values
/// (docs/formats/encryption.md, "Raft log").
///
/// Checksums cover the ciphertext, so torn writes and corruption are classified without a key.
package protocol CommandCipher: AnyObject, Sendable {
    /// Must use a new nonce on every call, also for the same entry. A failure poisons the log.
    func seal(_ command: Bytes, of entry: EntryName) throws(LogDeviceError) -> Bytes

    /// nil if `sealed` was altered, belongs to another entry or needs an unknown key. From any thread.
    func open(_ sealed: Bytes, of entry: EntryName) -> Bytes?
}

/// Identifies an entry in the whole cluster (Log Matching, Raft thesis §3.5).
package struct EntryName: Hashable, Sendable {
    package var group: GroupID
    package var term: Term
    package var index: LogIndex
}
