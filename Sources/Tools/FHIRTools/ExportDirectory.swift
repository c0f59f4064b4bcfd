import Foundation

/// The directory of an export, locked for one process. A hidden file records the progress until the export is complete.
final class ExportDirectory {
    struct Position: Codable {
        /// The server's; nil at the start of the file.
        var checkpoint: String?
        var bytes = 0
        var lines = 0
        var isComplete = false
    }

    struct Progress: Codable {
        /// The kick-off and status URLs, relative to the base.
        var request: String
        var job: String
        /// By file name.
        var positions: [String: Position] = [:]
    }

    let path: String
    /// Its descriptor holds the lock.
    private let directory: OpenFile
    var progress: Progress?

    private var progressPath: String { "\(path)/.export-progress" }

    init(_ path: String) throws {
        self.path = path
        do {
            try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        } catch {
            throw ToolError("cannot use \(path) as a directory: \(error.localizedDescription)")
        }
        let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { throw ToolError.system("cannot use \(path) as a directory") }
        directory = OpenFile(descriptor: descriptor)
        // NFS cannot lock a directory.
        if flock(descriptor, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK {
            throw ToolError("another export is writing to \(path)")
        }
        guard access(progressPath, F_OK) == 0 else { return }
        do {
            progress = try JSONDecoder().decode(
                Progress.self, from: Data(contentsOf: URL(fileURLWithPath: progressPath)))
        } catch {
            throw ToolError(
                "cannot read \(progressPath): \(error.localizedDescription) Export to another directory"
            )
        }
    }

    func partialPath(_ name: String) -> String { "\(path)/.\(name).partial" }

    func firstCompleteFile() throws -> String? {
        try FileManager.default.contentsOfDirectory(atPath: path).sorted().first {
            InputFiles.format(of: $0) == "ndjson"
        }
    }

    func save() throws {
        let temporary = progressPath + ".new"
        // Without authentication, the job's URL gives access to the data.
        let descriptor = open(
            temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw ToolError.system("cannot create \(temporary)") }
        let file = OpenFile(descriptor: descriptor)
        try file.write(Array(JSONEncoder().encode(progress)), name: temporary)
        guard withExtendedLifetime(file, { fsync(descriptor) }) == 0,
            rename(temporary, progressPath) == 0
        else {
            throw ToolError.system("cannot write \(progressPath)")
        }
    }

    /// Removes the progress and the partial files.
    func clear() throws {
        let names = try FileManager.default.contentsOfDirectory(atPath: path)
        let partial = names.filter { $0.hasPrefix(".") && $0.hasSuffix(".ndjson.partial") }
        for file in partial.map({ "\(path)/\($0)" }) + [progressPath]
        where unlink(file) != 0 && errno != ENOENT {
            throw ToolError.system("cannot remove \(file)")
        }
        progress = nil
    }
}
