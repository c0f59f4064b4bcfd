import Glibc

/// Where the state lies in a data directory whose `log/` or `state/` may be a volume of its own
/// (docs/formats/data-directory.md, "Volumes").
enum DataLayout {
    /// Present on a new ext4 file system, and often not readable.
    private static let lostAndFound = "lost+found"

    /// The RocksDB directory and the siblings that files are renamed to and from.
    static let stateDirectories = ["state", "state.incoming", "state.damaged", "state.discarded"]

    /// Whether the directory holds nothing but what an interrupted first start leaves, and empty
    /// `log/` and `state/` directories.
    static func isUnused(_ path: String) throws(ConfigurationError) -> Bool {
        for name in try names(in: path) {
            switch name {
            case "lock", "starts", "starts.new", "identity.new", "restored.new", "keys", "keys.new",
                lostAndFound:
                continue
            case "log", "state":
                let inner = try names(in: "\(path)/\(name)")
                guard inner.allSatisfy({ $0 == lostAndFound }) else { return false }
            default:
                return false
            }
        }
        return true
    }

    /// The parent of `stateDirectories`: the data directory, or `state/` if that is a volume.
    ///
    /// A mount point cannot be renamed and files cannot be moved into it, so on a volume RocksDB
    /// lies one level further down.
    static func stateParent(in path: String) throws(ConfigurationError) -> String {
        let state = "\(path)/state"
        guard access(state, F_OK) == 0 else { return path }
        let found = try names(in: state)
        if found.contains(where: stateDirectories.contains) { return state }
        let isEmpty = found.allSatisfy { $0 == lostAndFound || $0 == SpaceReserve.fileName }
        return isEmpty && (!found.isEmpty || isVolume(state, in: path)) ? state : path
    }

    /// Whether `directory` is a symbolic link or a mount point.
    static func isVolume(_ directory: String, in parent: String) -> Bool {
        var status = stat()
        if lstat(directory, &status) == 0, status.st_mode & S_IFMT == S_IFLNK { return true }
        // Renaming "." always fails, with EXDEV if the mounts differ. Unlike a comparison of device
        // numbers, this also detects a bind mount.
        return rename("\(directory)/.", "\(parent)/.") != 0 && errno == EXDEV
    }

    /// The entries of a directory, without "." and "..".
    static func names(in path: String) throws(ConfigurationError) -> [String] {
        guard let directory = opendir(path) else {
            let reason = String(cString: strerror(errno))
            throw ConfigurationError("--data-dir: cannot read \(path): \(reason)")
        }
        defer { closedir(directory) }
        var names: [String] = []
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { raw in
                String(decoding: raw.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != ".", name != ".." { names.append(name) }
        }
        return names
    }
}
