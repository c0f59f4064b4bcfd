import Glibc

/// `DATA-DIR/rejoin`: the identity under which a quarantined member rejoins, once the cluster has removed its old one.
/// A start that finds the file empties the directory first, so a crash at any point repeats that and nothing else.
package enum RejoinMark {
    static let fileName = "rejoin"

    /// What `spined` keeps in a data directory, apart from the lock, the reserve and the directories that may be volumes.
    /// Other files are an operator's, and stay. So do the audit journal, whose entries the successor stores, and the keys
    /// that it needs.
    private static let ownNames: Set<String> = [
        "identity", "origin", "addresses", "peers", "starts", "applied", "begun", "promise",
        "rebuild",
        "disputes", "scrub", "restored", "restored-policy", "state.incoming", "state.damaged",
        "state.discarded", "replicas", "restored-keyspaces", RunRecord.fileName,
        StoppedDirectory.markName,
    ]

    package static func exists(in path: String) -> Bool { access("\(path)/\(fileName)", F_OK) == 0 }

    /// Durable when it returns.
    static func write(_ origin: ClusterOrigin, in path: String) throws(ConfigurationError) {
        try origin.write(in: path, as: fileName)
    }

    /// Deletes the old member's data if the mark exists.
    ///
    /// - Returns: the new identity; nil without a mark.
    static func prepare(_ configuration: NodeConfiguration) throws(ConfigurationError)
        -> ClusterOrigin?
    {
        let path = configuration.dataDirectory
        guard exists(in: path) else { return nil }
        guard configuration.rebuildsItself else {
            throw ConfigurationError(
                "--no-self-rebuild: the cluster has already replaced the member in \(path); copy its "
                    + "data elsewhere, then start without the flag to delete it and rejoin")
        }
        let lock = try DataDirectory.takeLock(path)
        defer { unlockAndClose(lock) }
        guard let origin = try ClusterOrigin.read(in: path, from: fileName) else { return nil }
        try origin.check(configuration)
        for name in try DataLayout.names(in: path) {
            if name == "log" || name == "state" {
                try empty("\(path)/\(name)")
            } else if ownNames.contains(name.hasSuffix(".new") ? String(name.dropLast(4)) : name) {
                try remove("\(path)/\(name)")
            }
        }
        try DataDirectory.syncDirectory(path)
        return origin
    }

    /// Call it before the new member contacts a peer: from then on, its directory must never be emptied.
    static func clear(in path: String) throws(ConfigurationError) {
        try DataDirectory.remove(fileName, in: path)
        try DataDirectory.syncDirectory(path)
    }

    private static func empty(_ directory: String) throws(ConfigurationError) {
        for name in try DataLayout.names(in: directory) where name != "lost+found" {
            try remove("\(directory)/\(name)")
        }
        try DataDirectory.syncDirectory(directory)
    }

    /// Does not follow symbolic links.
    private static func remove(_ path: String) throws(ConfigurationError) {
        if unlink(path) == 0 { return }
        if errno == EISDIR {
            try empty(path)
            if rmdir(path) == 0 { return }
        }
        throw ConfigurationError(
            "--data-dir: cannot remove \(path): \(String(cString: strerror(errno)))")
    }
}
