import Foundation

/// Creates a set of files in one directory: all of them or none, and never over an existing one.
enum NewFiles {
    struct File {
        var path: String
        var text: String
        var mode: mode_t
    }

    /// True for a dangling symbolic link too.
    static func exists(_ path: String) -> Bool {
        (try? FileManager.default.attributesOfItem(atPath: path)) != nil
    }

    /// Blocks. A missing `directory` is created with mode 0700, and its parents with the default.
    static func create(_ files: [File], in directory: String) throws(CertificateToolsError) {
        if let taken = files.first(where: { exists($0.path) }) {
            throw CertificateToolsError(
                "\(taken.path) already exists and is never overwritten; remove it and its "
                    + "certificate or key to issue a new one")
        }
        let isNew = !exists(directory)
        if isNew {
            // If this fails, mkdir reports the reason.
            try? FileManager.default.createDirectory(
                at: URL(filePath: directory).deletingLastPathComponent(),
                withIntermediateDirectories: true)
            guard mkdir(directory, 0o700) == 0 else { throw failure(directory) }
        }
        var created: [String] = []
        do throws(CertificateToolsError) {
            for file in files {
                let descriptor = open(file.path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, file.mode)
                guard descriptor >= 0 else { throw failure(file.path) }
                defer { close(descriptor) }
                created.append(file.path)
                var rest = Array(file.text.utf8)[...]
                while !rest.isEmpty {
                    let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
                    guard count > 0 else { throw failure(file.path) }
                    rest = rest.dropFirst(count)
                }
                guard fsync(descriptor) == 0 else { throw failure(file.path) }
            }
        } catch {
            for path in created { unlink(path) }
            if isNew { rmdir(directory) }
            throw error
        }
    }

    private static func failure(_ path: String) -> CertificateToolsError {
        CertificateToolsError("cannot create \(path): \(String(cString: strerror(errno)))")
    }
}
