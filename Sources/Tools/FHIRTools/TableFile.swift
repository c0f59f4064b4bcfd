import Foundation
import JSON

/// Writes the rows of a view to a file or to standard output. It holds back the last line, which may report a failure.
final class TableFile {
    private static let lineBytesMax = 128 << 20

    private let path: String?
    private let file: OpenFile
    /// nil for standard output, and once the file has its name.
    private var partialPath: String?
    private var lastLine: [UInt8] = []
    private var hasWritten = false

    /// - Parameter path: nil for standard output.
    init(_ path: String?) throws {
        self.path = path
        guard let path else {
            file = OpenFile(descriptor: dup(STDOUT_FILENO))
            return
        }
        var found = stat()
        guard lstat(path, &found) != 0 || found.st_mode & S_IFMT == S_IFREG else {
            throw ToolError("\(path) exists, and is not a regular file")
        }
        let partial = "\(path).\(getpid()).partial"
        let descriptor = open(partial, O_WRONLY | O_CREAT | O_EXCL | O_APPEND | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw ToolError.system("cannot create \(partial)") }
        file = OpenFile(descriptor: descriptor)
        partialPath = partial
    }

    deinit { if let partialPath { unlink(partialPath) } }

    /// - Parameter offset: 0 for the start of a response, which replaces any earlier one.
    func receive(_ bytes: [UInt8], at offset: Int) throws {
        if offset == 0 { try restart() }
        let newline = UInt8(ascii: "\n")
        guard !bytes.isEmpty else { return }
        if let end = bytes.dropLast().lastIndex(of: newline) {
            try write(lastLine + bytes[...end])
            lastLine = Array(bytes[(end + 1)...])
        } else if lastLine.last == newline {
            try write(lastLine)
            lastLine = bytes
        } else {
            lastLine += bytes
        }
        guard lastLine.count <= Self.lineBytesMax else {
            throw ToolError("a row exceeds \(Self.lineBytesMax) bytes")
        }
    }

    private func restart() throws {
        lastLine = []
        guard hasWritten else { return }
        guard let partialPath else {
            throw ToolError(
                "the connection was lost, so the table is incomplete. With --file, the view starts again by itself"
            )
        }
        guard ftruncate(file.descriptor, 0) == 0 else {
            throw ToolError.system("cannot truncate \(partialPath)")
        }
    }

    /// Throws the server's failure, if the response ends with one.
    func finish() throws {
        if let outcome = try? JSONParser.parse(lastLine),
            outcome["resourceType"] == "OperationOutcome",
            let cause = outcome["issue"]?.array?.first?.diagnostics
        {
            throw ToolError("the table is incomplete: \(cause)")
        }
        try write(lastLine)
        guard let path, let partial = partialPath else { return }
        guard fsync(file.descriptor) == 0, rename(partial, path) == 0 else {
            throw ToolError.system("cannot write \(path)")
        }
        partialPath = nil
    }

    private func write(_ bytes: [UInt8]) throws {
        hasWritten = true
        try file.write(bytes, name: partialPath ?? "standard output")
    }
}
