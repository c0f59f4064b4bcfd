import Glibc
import Logging

extension DataDirectory {
    /// Removes the access of other users from the directories that hold records, and from their files.
    /// Copies and mount points leave them readable.
    ///
    /// A failure is only logged: a mount point may belong to another user.
    func restrictPermissions(logger: Logger) {
        let volume = stateParent == path ? [] : [stateParent]
        let state = DataLayout.stateDirectories.map { "\(stateParent)/\($0)" }
        for directory in [logPath] + volume + state {
            var status = stat()
            guard stat(directory, &status) == 0 else { continue }
            var failure = Self.restrict(directory, status)
            for name in (try? DataLayout.names(in: directory)) ?? [] {
                let file = "\(directory)/\(name)"
                guard lstat(file, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
                    continue
                }
                failure = Self.restrict(file, status) ?? failure
            }
            if let failure {
                logger.warning(
                    "failed to remove other users' access; run chmod -R go= on the directory",
                    metadata: ["path": "\(directory)", "error": "\(failure)"])
            }
        }
    }

    /// - Returns: the reason if it failed.
    private static func restrict(_ path: String, _ status: stat) -> String? {
        guard status.st_mode & 0o077 != 0, chmod(path, status.st_mode & 0o7700) != 0 else {
            return nil
        }
        return String(cString: strerror(errno))
    }
}
