import Foundation
import JSON

/// Writes one file of an export without the server's checkpoint lines, and remembers the last of them.
final class ExportDownload {
    private static let checkpointStart = Array(#"{"checkpoint":""#.utf8)
    /// A longer line is no checkpoint, and is written before its end has arrived.
    private static let heldBytesMax = 1 << 20
    private static let saveInterval: Duration = .seconds(1)

    private let directory: ExportDirectory
    private let name: String
    private let path: String
    private let file: OpenFile
    private(set) var resumable: ExportDirectory.Position
    private(set) var written: ExportDirectory.Position
    private var unfinishedLine: [UInt8] = []
    /// The start of the unfinished line is in the file.
    private var isWithinLine = false
    private var savedAt: ContinuousClock.Instant?

    init(_ name: String, in directory: ExportDirectory) throws {
        self.directory = directory
        self.name = name
        let path = directory.partialPath(name)
        let descriptor = open(path, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw ToolError.system("cannot create \(path)") }
        self.path = path
        file = OpenFile(descriptor: descriptor)
        let saved = directory.progress?.positions[name] ?? .init()
        resumable =
            !saved.isComplete && lseek(descriptor, 0, SEEK_END) >= saved.bytes ? saved : .init()
        written = resumable
        // Another download may order the lines differently, so the saved position must not outlive its bytes.
        if resumable.bytes != saved.bytes { try save(resumable) }
    }

    /// - Parameter offset: 0 for the start of a response, which continues from `resumable`.
    func receive(_ bytes: [UInt8], at offset: Int) throws {
        if offset == 0 {
            guard ftruncate(file.descriptor, resumable.bytes) == 0 else {
                throw ToolError.system("cannot truncate \(path)")
            }
            (written, unfinishedLine, isWithinLine) = (resumable, [], false)
        }
        var (rest, output, reached) = (bytes[...], [UInt8](), resumable)
        while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
            unfinishedLine += rest[...end]
            rest = rest[(end + 1)...]
            if !isWithinLine, let checkpoint = try Self.checkpoint(in: unfinishedLine) {
                written.checkpoint = checkpoint
                reached = written
            } else {
                output += unfinishedLine
                written.bytes += unfinishedLine.count
                written.lines += 1
            }
            unfinishedLine.removeAll(keepingCapacity: true)
            isWithinLine = false
        }
        unfinishedLine += rest
        if unfinishedLine.count > Self.heldBytesMax {
            output += unfinishedLine
            written.bytes += unfinishedLine.count
            (unfinishedLine, isWithinLine) = ([], true)
        }
        try file.write(output, name: path)
        guard reached.checkpoint != resumable.checkpoint else { return }
        resumable = reached
        if savedAt.map({ .now - $0 >= Self.saveInterval }) ?? true { try save(resumable) }
    }

    /// A resource that was stored without validation may start with the same member.
    private static func checkpoint(in line: [UInt8]) throws -> String? {
        guard line.starts(with: checkpointStart) else { return nil }
        let parsed = try JSONParser.parse(line)
        return parsed["resourceType"] == nil ? parsed["checkpoint"]?.string : nil
    }

    /// - Returns: the number of lines.
    func end() throws -> Int {
        try file.write(unfinishedLine, name: path)
        written.bytes += unfinishedLine.count
        if isWithinLine || !unfinishedLine.isEmpty { written.lines += 1 }
        return written.lines
    }

    /// Gives the file its name.
    func publish() throws {
        written.isComplete = true
        try save(written)
        let final = "\(directory.path)/\(name)"
        // Unlike rename, link never replaces a file. Some file systems have no hard links.
        guard
            link(path, final) == 0
                ? unlink(path) == 0
                : errno != EEXIST && access(final, F_OK) != 0 && rename(path, final) == 0
        else { throw ToolError.system("cannot create \(final)") }
    }

    private func save(_ position: ExportDirectory.Position) throws {
        guard fsync(file.descriptor) == 0 else { throw ToolError.system("cannot write \(path)") }
        directory.progress?.positions[name] = position
        try directory.save()
        savedAt = .now
    }
}
