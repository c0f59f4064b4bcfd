import Glibc
import Primitives
import RecordModel
import Synchronization

/// A node's place on disk (docs/formats/data-directory.md):
///
///     DATA-DIR/identity    who the node is, and how often it was started
///     DATA-DIR/origin      how the node came into its cluster (`ClusterOrigin`)
///     DATA-DIR/restored    the offline restore that filled the directory (`RestoredDirectory`)
///     DATA-DIR/keys        the data keys, sealed with the master key (`Keyring`)
///     DATA-DIR/removed     why the node must not start any more
///     DATA-DIR/rejoin      the identity under which a quarantined member starts again (`RejoinMark`)
///     DATA-DIR/peers       which data directory each other member has
///     DATA-DIR/starts      what tells the last starts apart from those of a copy
///     DATA-DIR/begun       tells release 0.5.0 that the log lists every group of this node
///     DATA-DIR/upgraded    the migration has finished (`StoppedDirectory`)
///     DATA-DIR/promise     for how long leader leases may count on this member's votes (`VotePromise`)
///     DATA-DIR/log/        the replicated log's segments
///     DATA-DIR/state/      the RocksDB instance
///     DATA-DIR/rebuild     what of it is to be taken anew from other members (`RebuildMark`)
///     DATA-DIR/disputes    what of it other members contradict, and nobody has decided (`Dispute`)
///     DATA-DIR/scrub       how far the look for damage has come (`ScrubPlace`)
///     DATA-DIR/state.damaged/  an instance that was damaged, until another stands in its place
///     DATA-DIR/state.discarded/  the same, on its way out
///     DATA-DIR/lock        held while the node runs
///     DATA-DIR/reserve     space for when the disk is full (`SpaceReserve`)
///
/// `identity` is written whole to another name, synced and renamed, so a crash leaves the old one
/// or the new one.
final class DataDirectory: Sendable {
    struct Identity: Equatable, Sendable {
        var cluster: ClusterID
        var node: NodeID
        /// Drawn when the directory was made, never 0. Group 0 remembers it with the member, so that
        /// a member whose directory was lost, and made anew, is told from one that was restarted.
        var directory: UInt64
        /// How often the node was started with this directory, this start included.
        var incarnation: UInt64
        /// Log and state have been made: from then on a missing one is a loss, not a beginning.
        var isInitialized: Bool
        /// The format version of the directory: a release that does not support the level refuses it.
        var level: ClusterLevel = .oldest
        var isEncrypted = false
    }

    /// Added to the format version of an encrypted directory.
    private static let encryptedVersionOffset = 1000

    let path: String
    let identity: Identity
    /// nil if the directory is not encrypted.
    let keys: DataKeys?
    /// What this start and those before it have drawn, this one first (`StartNumbers`).
    let starts: [UInt64]
    private let lock: Int32
    /// Held while `persist` writes.
    private let isReleased = Mutex(false)
    /// Has a lock of its own.
    private let log = Mutex<FileLogDevice?>(nil)

    var logPath: String { "\(path)/log" }
    /// The data directory, or `state/` if that is a volume (`DataLayout.stateParent`).
    let stateParent: String
    var statePath: String { "\(stateParent)/state" }

    /// On the state's file system, where a state that comes from another member is gathered too.
    let reserve: SpaceReserve
    /// The log may lie on a disk of its own.
    let logReserve: SpaceReserve
    var reserves: [SpaceReserve] {
        [SpaceReserve(directory: path)] + [reserve, logReserve].filter { $0.directory != path }
    }

    private var damagedStatePath: String { "\(stateParent)/state.damaged" }

    /// Makes room for a new RocksDB instance. The old one is kept until the other members' state has
    /// come: they may have lost theirs, too. One that was kept before stands for it.
    func setStateAside() throws(ConfigurationError) {
        var status = stat()
        if stat(damagedStatePath, &status) == 0 {
            try Self.removeFiles(statePath)
        } else if rename(statePath, damagedStatePath) != 0, errno != ENOENT {
            throw Self.failure("rename", statePath)
        }
        try Self.makeDirectory(statePath)
        try Self.syncDirectory(stateParent)
    }

    /// Another stands in its place. At once, whatever happens: half of it must never be taken for the whole.
    func discardDamagedState() {
        removeDiscardedState()
        _ = rename(damagedStatePath, "\(stateParent)/state.discarded")
    }

    /// What a crash leaves of it the next start removes.
    func removeDiscardedState() { try? Self.removeFiles("\(stateParent)/state.discarded") }

    /// A directory and the files in it, which has no others beneath.
    private static func removeFiles(_ path: String) throws(ConfigurationError) {
        guard let directory = opendir(path) else {
            if errno == ENOENT { return }
            throw failure("read", path)
        }
        defer { closedir(directory) }
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: entry.pointee.d_name) { raw in
                String(decoding: raw.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != ".", name != "..", unlink("\(path)/\(name)") != 0 {
                throw failure("remove", "\(path)/\(name)")
            }
        }
        guard rmdir(path) == 0 else { throw failure("remove", path) }
    }

    private init(
        path: String, stateParent: String, identity: Identity, keys: DataKeys?, starts: [UInt64],
        lock: Int32
    ) {
        self.path = path
        self.stateParent = stateParent
        self.identity = identity
        self.keys = keys
        self.starts = starts
        self.lock = lock
        let logPath = "\(path)/log"
        let isApart = Self.device(of: logPath) != Self.device(of: path)
        logReserve = SpaceReserve(directory: isApart ? logPath : path)
        let isStateApart = Self.device(of: stateParent) != Self.device(of: path)
        reserve = SpaceReserve(directory: isStateApart ? stateParent : path)
    }

    private static func device(of path: String) -> dev_t? {
        var status = stat()
        return stat(path, &status) == 0 ? status.st_dev : nil
    }

    deinit { unlockAndClose(lock) }

    /// Another process, or another node of this one, may take the directory from now on: nothing is
    /// written to it any more.
    func release() {
        isReleased.withLock { $0 = true }
        keys?.close()
        log.withLock { log in
            log?.release()
            log = nil
        }
        flock(lock, LOCK_UN)
    }

    /// The log's own lock is released with the directory's.
    func holds(_ device: FileLogDevice) { log.withLock { $0 = device } }

    /// Opens the directory, or makes it when it is not there; counts the start.
    ///
    /// - Parameter isRestored: an offline restore has filled the directory, and is complete.
    static func open(
        path: String, cluster: ClusterID, node: NodeID, isRestored: Bool = false,
        encryption: EncryptionSettings? = nil
    ) throws(ConfigurationError) -> DataDirectory {
        try makeDirectory(path)
        let lock = try takeLock(path)
        do throws(ConfigurationError) {
            var identity: Identity
            if let text = try readFile("\(path)/identity") {
                identity = try parse(text, path: path)
                guard identity.cluster == cluster else {
                    throw ConfigurationError(
                        "--data-dir \(path) belongs to cluster \(identity.cluster), but the flags "
                            + "describe cluster \(cluster); use another --data-dir, or the "
                            + "--initial-cluster, --initial-cluster-token (and --measure-idle-groups) "
                            + "it was made with")
                }
                guard identity.node == node else {
                    throw ConfigurationError(
                        "--data-dir \(path) belongs to member \(identity.node), but the flags "
                            + "describe member \(node); two nodes must not share a directory")
                }
                identity.incarnation += 1
            } else {
                guard try DataLayout.isUnused(path) || isRestored || RejoinMark.exists(in: path)
                else {
                    throw ConfigurationError(
                        "--data-dir \(path) has files but no identity file: it is not a data "
                            + "directory of spined, or it is incomplete; use an empty directory")
                }
                identity = Identity(
                    cluster: cluster, node: node, directory: .random(in: 1 ... .max),
                    incarnation: 1, isInitialized: false,
                    level: isRestored ? try RestoredDirectory.level(in: path) : .oldest)
            }
            // Before the first write: a wrong key changes nothing.
            let keys = try DataKeys.prepare(
                in: path, encryption, isEncrypted: identity.isEncrypted,
                hasData: identity.incarnation > 1 || isRestored)
            identity.isEncrypted = keys != nil
            if isRestored { try removeRestoreCheckpoints(in: path) }
            let numbers = try StartNumbers.count(identity.incarnation, path: path)
            try writeIdentity(identity, path: path)
            try StoppedDirectory.renewMark(for: identity, in: path)
            try makeDirectory("\(path)/log")
            let stateParent = try DataLayout.stateParent(in: path)
            try makeDirectory("\(stateParent)/state")
            try syncDirectory(path)
            return DataDirectory(
                path: path, stateParent: stateParent, identity: identity, keys: keys,
                starts: numbers.latest(identity.incarnation), lock: lock)
        } catch {
            unlockAndClose(lock)
            throw error
        }
    }

    /// A restore that crashed just after completing leaves its `restoring-KEYSPACE` files, and possibly their `.new`
    /// copies. Each holds a record's key, which no expunge or encryption would reach.
    private static func removeRestoreCheckpoints(in path: String) throws(ConfigurationError) {
        for name in try DataLayout.names(in: path) where name.hasPrefix("restoring-") {
            try remove(name, in: path)
        }
    }

    /// To be called when log and state have been made, and every group has begun in the log, all durable.
    func markInitialized() throws(ConfigurationError) {
        guard !identity.isInitialized else { return }
        try Self.replace("begun", in: path, with: "version 1\n")
        var marked = identity
        marked.isInitialized = true
        try Self.writeIdentity(marked, path: path)
    }

    /// Records a higher cluster level; durable when it returns. To be called after `markInitialized`.
    func persist(_ level: ClusterLevel) throws(ConfigurationError) {
        try isReleased.withLock { isReleased throws(ConfigurationError) in
            guard !isReleased else { throw ConfigurationError("the node has stopped") }
            var raised = identity
            (raised.level, raised.isInitialized) = (level, true)
            try Self.writeIdentity(raised, path: path)
        }
    }

    /// Changes nothing.
    static func readIdentity(in path: String) throws(ConfigurationError) -> Identity {
        guard let text = try readFile("\(path)/identity") else {
            throw ConfigurationError(
                "--data-dir \(path) is not the data directory of a node: it has no identity file")
        }
        return try parse(text, path: path)
    }

    private static func parse(_ text: String, path: String) throws(ConfigurationError) -> Identity {
        var fields: [Substring: Substring] = [:]
        for line in text.split(separator: "\n") {
            let parts = line.split(separator: " ", maxSplits: 1)
            guard parts.count == 2 else { throw damaged(path) }
            fields[parts[0]] = parts[1]
        }
        guard let version = fields["version"].flatMap({ Int($0) }) else { throw damaged(path) }
        let isEncrypted = version > encryptedVersionOffset
        let level = isEncrypted ? version - encryptedVersionOffset : version
        guard (1...Int(ClusterLevel.latest.rawValue)).contains(level) else {
            throw ConfigurationError(
                "--data-dir \(path) has format version \(version); this program reads versions "
                    + "1 to \(ClusterLevel.latest); start the version of spined that wrote it")
        }
        guard let cluster = fields["cluster"].flatMap({ UInt64($0, radix: 16) }),
            let node = fields["member"].flatMap({ UInt64($0, radix: 16) }),
            let directory = fields["directory"].flatMap({ UInt64($0, radix: 16) }),
            let incarnation = fields["incarnation"].flatMap({ UInt64($0) }),
            let initialized = fields["initialized"].flatMap({ Int($0) }),
            let checksum = fields["crc32c"].flatMap({ UInt32($0, radix: 16) })
        else { throw damaged(path) }
        let identity = Identity(
            cluster: ClusterID(cluster), node: NodeID(node), directory: directory,
            incarnation: incarnation,
            isInitialized: initialized == 1, level: ClusterLevel(UInt16(level)),
            isEncrypted: isEncrypted)
        guard CRC32C.checksum(Array(body(identity).utf8)) == checksum else { throw damaged(path) }
        return identity
    }

    private static func damaged(_ path: String) -> ConfigurationError {
        ConfigurationError(
            "--data-dir \(path): the identity file is damaged; do not start this node from it: "
                + "move the directory aside and check the disk")
    }

    private static func body(_ identity: Identity) -> String {
        """
        version \(Int(identity.level.rawValue) + (identity.isEncrypted ? encryptedVersionOffset : 0))
        cluster \(identity.cluster)
        member \(identity.node)
        directory \(String(identity.directory, radix: 16))
        incarnation \(identity.incarnation)
        initialized \(identity.isInitialized ? 1 : 0)

        """
    }

    static func writeIdentity(
        _ identity: Identity, path: String
    ) throws(ConfigurationError) {
        try replace("identity", in: path, with: body(identity))
    }

    /// Lines of a file, and the last one, which holds their checksum.
    static func sealed(_ body: String) -> String {
        body + "crc32c \(String(CRC32C.checksum(Array(body.utf8)), radix: 16))\n"
    }

    /// Writes a file of lines and its checksum whole: after a crash there is the old one or this one.
    /// Durable when it returns.
    ///
    /// - Parameter takesReserve: false: a full disk is a failure, for what can be done without.
    static func replace(
        _ name: String, in path: String, with body: String, takesReserve: Bool = true
    ) throws(ConfigurationError) {
        let text = sealed(body)
        let temporary = "\(path)/\(name).new"
        let reserve = SpaceReserve(directory: path)
        var failed = write(text, to: temporary)
        // A full disk must not keep a node from starting. Nothing of the last attempt is used.
        while takesReserve, let errorNumber = failed, SpaceReserve.isLack(errorNumber),
            reserve.release(0)
        {
            failed = write(text, to: temporary)
        }
        if let failed { throw failure("write", temporary, failed) }
        guard rename(temporary, "\(path)/\(name)") == 0 else {
            throw failure("rename", temporary)
        }
        try syncDirectory(path)
    }

    /// Makes the file anew, durable when this returns nil; otherwise the error number.
    private static func write(_ text: String, to path: String) -> Int32? {
        let file = Glibc.open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard file >= 0 else { return errno }
        defer { Glibc.close(file) }
        let bytes = Array(text.utf8)
        let written = bytes.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
        guard written >= 0 else { return errno }
        // A disk takes less than it is given only when that is all it has room for.
        guard written == bytes.count else { return ENOSPC }
        return fsync(file) == 0 ? nil : errno
    }

    /// Does nothing where there is none.
    static func remove(_ name: String, in path: String) throws(ConfigurationError) {
        guard unlink("\(path)/\(name)") == 0 || errno == ENOENT else {
            throw failure("remove", "\(path)/\(name)")
        }
    }

    static func makeDirectory(_ path: String) throws(ConfigurationError) {
        var made = ""
        for part in path.split(separator: "/", omittingEmptySubsequences: false) {
            made += made.isEmpty && !path.hasPrefix("/") ? String(part) : "/\(part)"
            if made == "/" || made.isEmpty { made = ""; continue }
            if mkdir(made, 0o700) == 0 {
                let parent = made.lastIndex(of: "/").map { String(made[..<$0]) } ?? "."
                try syncDirectory(parent.isEmpty ? "/" : parent)
            } else if errno != EEXIST {
                throw failure("create the directory", made)
            }
        }
        var status = stat()
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else {
            throw ConfigurationError("--data-dir: \(path) is not a directory")
        }
    }

    static func syncDirectory(_ path: String) throws(ConfigurationError) {
        let directory = Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard directory >= 0 else { throw failure("open", path) }
        defer { Glibc.close(directory) }
        guard fsync(directory) == 0 else { throw failure("sync", path) }
    }

    static func takeLock(_ path: String) throws(ConfigurationError) -> Int32 {
        let file = Glibc.open("\(path)/lock", O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw failure("open", "\(path)/lock") }
        guard flock(file, LOCK_EX | LOCK_NB) == 0 else {
            Glibc.close(file)
            throw ConfigurationError(
                "--data-dir \(path) is in use by another spined; stop it first")
        }
        return file
    }

    /// nil when the file is not there. Files of a data directory's own are below 128 KiB.
    static func readFile(_ path: String) throws(ConfigurationError) -> String? {
        let file = Glibc.open(path, O_RDONLY | O_CLOEXEC)
        if file < 0 {
            // Whoever opens the directory says what is wrong with it.
            if errno == ENOENT || errno == ENOTDIR { return nil }
            throw failure("open", path)
        }
        defer { Glibc.close(file) }
        var bytes = Bytes(repeating: 0, count: 1 << 17)
        let count = read(file, &bytes, bytes.count)
        guard count >= 0 else { throw failure("read", path) }
        return String(decoding: bytes[..<count], as: UTF8.self)
    }

    private static func failure(
        _ doing: String, _ path: String, _ errorNumber: Int32 = errno
    ) -> ConfigurationError {
        ConfigurationError(
            "--data-dir: cannot \(doing) \(path): \(String(cString: strerror(errorNumber)))")
    }
}
