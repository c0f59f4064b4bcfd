import Foundation
import YAMLReading

/// Reads and changes the context file. Every method blocks.
package struct ContextStore: Sendable {
    /// nil if the environment names no home directory.
    package let path: String?

    package init(environment: [String: String]) {
        func value(_ name: String) -> String? {
            environment[name].flatMap { $0.isEmpty ? nil : $0 }
        }
        // The XDG Base Directory Specification says to ignore a relative path.
        let base =
            value("XDG_CONFIG_HOME").flatMap { $0.hasPrefix("/") ? $0 : nil }
            ?? value("HOME").map { "\($0)/.config" }
        path = value("SPINE_CONFIG") ?? base.map { "\($0)/spine/contexts.yaml" }
    }

    /// A missing file has no contexts.
    package func load() throws(OperatorError) -> ContextFile {
        guard let path, FileManager.default.fileExists(atPath: path) else { return ContextFile() }
        var bytes: [UInt8] = []
        try PrivateFile.read(path) { piece throws(OperatorError) in
            bytes += piece
            guard bytes.count > YAMLValue.bytesMax else { return }
            throw OperatorError("\(path) is larger than \(YAMLValue.bytesMax) bytes")
        }
        do { return try ContextFile(parsing: bytes) } catch {
            throw OperatorError("\(path): \(error)")
        }
    }

    /// Concurrent changes take turns. A symbolic link is kept, and its target is replaced.
    @discardableResult
    package func change(_ body: (inout ContextFile) throws -> Void) throws -> ContextFile {
        guard let named = path else {
            throw OperatorError("set HOME, XDG_CONFIG_HOME or SPINE_CONFIG to store contexts")
        }
        let path = URL(filePath: named).resolvingSymlinksInPath().path
        if let type = try? FileManager.default.attributesOfItem(atPath: path)[.type],
            type as? FileAttributeType != .typeRegular
        {
            throw OperatorError("cannot store contexts in \(named): it is not a regular file")
        }
        let directory = PrivateFile.directory(of: path)
        // If this fails, `open` reports it.
        try? FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true,
            attributes: [.posixPermissions: 0o700])
        // The file itself is replaced, so it cannot hold the lock.
        let lock = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard lock >= 0 else { throw OperatorError.system("open", directory) }
        defer { close(lock) }
        guard flock(lock, LOCK_EX) == 0 else { throw OperatorError.system("lock", directory) }
        var file = try load()
        try body(&file)
        try PrivateFile.replace(path, Array(file.yaml.utf8))
        return file
    }
}
