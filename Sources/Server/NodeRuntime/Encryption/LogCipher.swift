import Cryptography
import Primitives
import ReplicatedLog
import Synchronization

/// Seals the log's commands with AES-256-GCM (docs/formats/encryption.md, "Raft log").
///
/// A run of entries shares one derived key, and counts its nonces in memory. Every start begins a new run.
final class LogCipher: CommandCipher {
    /// At the limit a new run begins.
    private static let runEntriesMax: UInt32 = 1 << 20
    /// Keys of runs that are kept for reading. At the limit all are dropped.
    private static let readersMax = 64

    private struct Run: Sendable {
        var keyID: UInt32?
        var label: Bytes
        var cipher: AESGCM
        var counter: UInt32 = 0
    }

    private let keys: DataKeys
    private let run = Mutex<Run?>(nil)
    private let readers = Mutex<[Bytes: AESGCM]>([:])

    init(_ keys: DataKeys) { self.keys = keys }

    func seal(_ command: Bytes, of entry: EntryName) throws(LogDeviceError) -> Bytes {
        try seal(command, associated: Self.encoded(entry))
    }

    func open(_ sealed: Bytes, of entry: EntryName) -> Bytes? {
        open(sealed, associated: Self.encoded(entry))
    }

    func seal(_ command: Bytes, associated: Bytes) throws(LogDeviceError) -> Bytes {
        do throws(CryptoError) {
            let run = try takeNonce()
            var prefix = ByteWriter(reserving: DataKeys.labelBytes + 4)
            prefix.writeRaw(run.label)
            prefix.write(run.counter)
            return try run.cipher.seal(
                command, counter: run.counter, associated: associated, prefix: prefix.bytes
            )
        } catch {
            throw LogDeviceError(.write, segment: nil, errorNumber: 0, detail: "\(error)")
        }
    }

    func open(_ sealed: Bytes, associated: Bytes) -> Bytes? {
        var rest = ByteReader(sealed.dropFirst(DataKeys.labelBytes))
        guard let counter = try? rest.read(UInt32.self, "counter") else { return nil }
        return reader(labelled: Bytes(sealed.prefix(DataKeys.labelBytes)))?
            .open(sealed.suffix(rest.remaining), counter: counter, associated: associated)
    }

    /// Returns the run with a counter that no other caller gets.
    private func takeNonce() throws(CryptoError) -> Run {
        try run.withLock { run throws(CryptoError) in
            if var next = run, next.keyID == keys.currentID, next.counter + 1 < Self.runEntriesMax {
                next.counter += 1
                run = next
                return next
            }
            let (label, key) = try keys.makeKey(for: .log)
            let first = Run(
                keyID: DataKeys.keyID(in: label), label: label, cipher: try AESGCM(key: key))
            run = first
            return first
        }
    }

    private func reader(labelled label: Bytes) -> AESGCM? {
        if let known = readers.withLock({ $0[label] }) { return known }
        guard let key = try? keys.key(for: .log, label: label), let cipher = try? AESGCM(key: key)
        else { return nil }
        readers.withLock { readers in
            if readers.count >= Self.readersMax { readers.removeAll() }
            readers[label] = cipher
        }
        return cipher
    }

    private static func encoded(_ entry: EntryName) -> Bytes {
        var writer = ByteWriter(reserving: 20)
        writer.write(entry.group.rawValue)
        writer.write(entry.term.rawValue)
        writer.write(entry.index.rawValue)
        return writer.bytes
    }
}
