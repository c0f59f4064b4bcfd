import Foundation

/// A failure whose description names the object, the cause and the remedy.
package struct OperatorError: Error, Equatable, CustomStringConvertible {
    package let description: String
    package init(_ description: String) { self.description = description }

    /// With the cause from `errno`.
    static func system(_ action: String, _ path: String) -> OperatorError {
        OperatorError("cannot \(action) \(path): \(String(cString: strerror(errno)))")
    }
}

/// Files with mode 0600 that appear complete or not at all. Every function blocks.
package enum PrivateFile {
    /// Fails early where `create` would, before work is spent on the contents.
    package static func checkCreatable(_ path: String) throws(OperatorError) {
        guard !path.isEmpty, !path.hasSuffix("/") else {
            throw OperatorError("\(path.debugDescription) is not a file name")
        }
        // This finds a dangling symbolic link too.
        guard (try? FileManager.default.attributesOfItem(atPath: path)) == nil else {
            throw exists(path)
        }
        guard access(directory(of: path) + "/.", W_OK) == 0 else { throw .system("create", path) }
    }

    /// Never overwrites.
    package static func create(_ path: String, _ bytes: [UInt8]) throws(OperatorError) {
        let temporary = try stage(bytes, for: path)
        defer { unlink(temporary) }
        if link(temporary, path) == 0 { return }
        guard errno != EEXIST else { throw exists(path) }
        // The file system has no hard links: reserve the name, then rename over it.
        let reserved = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard reserved >= 0 else { throw .system("create", path) }
        close(reserved)
        guard rename(temporary, path) == 0 else {
            let failure = OperatorError.system("create", path)
            unlink(path)
            throw failure
        }
    }

    package static func replace(_ path: String, _ bytes: [UInt8]) throws(OperatorError) {
        let temporary = try stage(bytes, for: path)
        defer { unlink(temporary) }
        guard rename(temporary, path) == 0 else { throw .system("write", path) }
    }

    /// Passes on the contents of a file or pipe piece by piece.
    static func read(_ path: String, _ consume: (ArraySlice<UInt8>) throws(OperatorError) -> Void)
        throws(OperatorError)
    {
        guard let file = fopen(path, "rbe") else { throw .system("read", path) }
        defer { fclose(file) }
        var buffer = [UInt8](repeating: 0, count: 1 << 20)
        while true {
            let count = fread(&buffer, 1, buffer.count, file)
            guard ferror(file) == 0 else { throw .system("read", path) }
            guard count > 0 else { return }
            try consume(buffer[..<count])
        }
    }

    static func directory(of path: String) -> String {
        path.lastIndex(of: "/").map { String(path[...$0]) } ?? "./"
    }

    private static func exists(_ path: String) -> OperatorError {
        OperatorError("\(path) already exists and is never overwritten; choose another name")
    }

    /// Writes and syncs a temporary file beside `path`, and returns its name.
    private static func stage(_ bytes: [UInt8], for path: String) throws(OperatorError) -> String {
        let temporary =
            directory(of: path) + ".spinectl-\(String(UInt64.random(in: 0 ... .max), radix: 16))"
        let descriptor = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .system("write", path) }
        defer { close(descriptor) }
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
            guard count > 0 else { break }
            rest = rest.dropFirst(count)
        }
        guard rest.isEmpty, fsync(descriptor) == 0 else {
            let failure = OperatorError.system("write", path)
            unlink(temporary)
            throw failure
        }
        return temporary
    }
}
