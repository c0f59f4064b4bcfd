import Foundation
import Logging
import NodeRuntime

/// Release 0.1.0 kept RocksDB's files at the top of a `state/` volume. A mount point cannot be renamed, so neither a
/// group snapshot nor a rebuild could replace them there (docs/formats/data-directory.md, "Volumes").
enum VolumeLayout {
    /// Moves such files to `state/state/`. They are linked into a new folder, which one rename puts in force, so a
    /// whole state exists at every moment.
    static func nestState(of directory: StoppedDirectory, logger: Logger) throws {
        let (files, top): (FileManager, String) = (.default, "\(directory.path)/state")
        guard files.fileExists(atPath: "\(top)/CURRENT"), directory.isStateVolume else { return }
        let (gathered, nested): (String, String) = ("\(top)/state.moving", "\(top)/state")
        // `CURRENT` goes last, so that an interrupted removal is continued.
        let names: [String] =
            try files.contentsOfDirectory(atPath: top).filter {
                $0 != "CURRENT" && $0 != "reserve" && inode(ofFile: "\(top)/\($0)") != nil
            } + ["CURRENT"]
        if !files.fileExists(atPath: nested) {
            logger.notice(
                "moving the state into a folder of its volume", metadata: ["to": "\(nested)"])
            if files.fileExists(atPath: gathered) { try files.removeItem(atPath: gathered) }
            try files.createDirectory(atPath: gathered, withIntermediateDirectories: false)
            for name in names {
                try files.linkItem(atPath: "\(top)/\(name)", toPath: "\(gathered)/\(name)")
            }
            try StoppedDirectory.sync(gathered)
            try files.moveItem(atPath: gathered, toPath: nested)
        }
        try StoppedDirectory.sync(top)
        // A file that is not a link to the nested state is an operator's.
        for name in names
        where inode(ofFile: "\(top)/\(name)") == inode(ofFile: "\(nested)/\(name)") {
            try files.removeItem(atPath: "\(top)/\(name)")
        }
    }

    /// nil unless it is a regular file.
    private static func inode(ofFile path: String) -> ino_t? {
        var status: stat = stat()
        return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG ? status.st_ino : nil
    }
}
