import Cryptography
import Primitives
import ReplicatedLog
import Synchronization

/// The unlocked keyring of a data directory. A change is durable before any data depends on it.
final class DataKeys: Sendable {
    private struct State {
        var keyring: Keyring
        var master: MasterKey
        /// Includes retired keys, for reads that began before their retirement.
        var known: [UInt32: Bytes]
    }

    private let path: String
    private let state: Mutex<State>
    /// Held while the keyring is written, so that readers of `state` never wait for the disk.
    private let isClosed = Mutex(false)
    /// Orders the writes of `SensitiveFile`s with their re-encryption.
    let sensitiveFiles = Mutex(())

    private init(path: String, keyring: Keyring, master: MasterKey) {
        self.path = path
        state = Mutex(State(keyring: keyring, master: master, known: keyring.keys))
    }

    /// Changes nothing. Returns nil if the directory has no keyring.
    ///
    /// - Parameter isEncrypted: the directory's identity says that it must have one.
    static func unlock(
        in path: String, _ settings: EncryptionSettings?, isEncrypted: Bool
    ) throws(ConfigurationError) -> DataKeys? {
        guard let sealed = try Keyring.Sealed.read(in: path) else {
            if isEncrypted { throw Keyring.lost(in: path, "is missing") }
            return nil
        }
        let needed = "--data-dir \(path) is encrypted with key \(sealed.fingerprint)"
        guard let settings else {
            throw ConfigurationError(
                "\(needed); give that key with --encryption-key-file or --encryption-key-command")
        }
        var master = settings.key
        var given = "\(settings.source.flag) gives key \(master)"
        if master.fingerprint != sealed.fingerprint, let previous = settings.previous {
            master = try previous.load()
            given += " and \(previous.flag) key \(master)"
        }
        guard master.fingerprint == sealed.fingerprint else {
            throw ConfigurationError(
                "wrong encryption key: \(needed), but \(given). Nothing was changed. Give the right "
                    + "key; to rotate, spined takes it as --encryption-previous-key-file")
        }
        return DataKeys(
            path: path, keyring: try sealed.open(with: master, in: path), master: master)
    }

    /// Unlocks the keyring and rotates it to the configured key, or creates it. The caller holds the directory's lock.
    ///
    /// - Parameter hasData: a directory without a keyring may hold clear text.
    static func prepare(
        in path: String, _ settings: EncryptionSettings?, isEncrypted: Bool, hasData: Bool
    ) throws(ConfigurationError) -> DataKeys? {
        try settings?.checkKeyIsOutside(path)
        let found = try unlock(in: path, settings, isEncrypted: isEncrypted)
        guard let settings else { return nil }
        if let found {
            // A member that has rebuilt itself has its predecessor's keyring, and a new log.
            _ = try found.update { state in
                defer { state.keyring.firstSegment = nil }
                return !hasData && state.keyring.firstSegment != nil
            }
            _ = try found.rotate(to: settings.key)
            return found
        }
        var keyring = Keyring()
        try keyring.addKey()
        keyring.isRewriting = hasData
        try keyring.write(in: path, under: settings.key)
        return DataKeys(path: path, keyring: keyring, master: settings.key)
    }

    var keyring: Keyring { state.withLock { $0.keyring } }
    var currentID: UInt32 { state.withLock { $0.keyring.current } }
    var fingerprint: String { state.withLock { $0.master.fingerprint } }

    func dataKey(_ id: UInt32) -> Bytes? { state.withLock { $0.known[id] } }

    /// Seals the keyring with `master` and adds a data key, which the previous master key has never protected.
    ///
    /// - Returns: false if `master` is in use already.
    func rotate(to master: MasterKey) throws(ConfigurationError) -> Bool {
        try update { state throws(ConfigurationError) in
            guard state.master.fingerprint != master.fingerprint else { return false }
            state.master = master
            try state.keyring.addKey()
            return true
        }
    }

    /// Records that the log uses only key `id` from this segment on. Does nothing after a further rotation.
    func logUses(_ id: UInt32, from segment: SegmentNumber) throws(ConfigurationError) {
        _ = try update { state in
            state.keyring.firstSegment = segment
            return state.keyring.current == id
        }
    }

    /// Call it when all data is under key `id`.
    ///
    /// - Returns: false after a further rotation.
    func retireKeys(before id: UInt32) throws(ConfigurationError) -> Bool {
        try update { state in
            state.keyring.dropEarlierKeys()
            return state.keyring.current == id
        }
    }

    /// Gives another directory the same keyring.
    func copy(to directory: String) throws(ConfigurationError) {
        let state = state.withLock { $0 }
        try state.keyring.write(in: directory, under: state.master)
    }

    /// The directory is being released: later changes fail.
    func close() { isClosed.withLock { $0 = true } }

    /// - Parameter change: works on a copy, which is discarded if it returns false.
    private func update(
        _ change: (inout State) throws(ConfigurationError) -> Bool
    ) throws(ConfigurationError) -> Bool {
        try isClosed.withLock { isClosed throws(ConfigurationError) in
            guard !isClosed else { throw ConfigurationError("the node has stopped") }
            var next = state.withLock { $0 }
            guard try change(&next) else { return false }
            try next.keyring.write(in: path, under: next.master)
            next.known.merge(next.keyring.keys) { _, new in new }
            state.withLock { [next] in $0 = next }
            return true
        }
    }
}
