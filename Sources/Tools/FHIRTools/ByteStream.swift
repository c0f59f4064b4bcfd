import TextFiles
import Foundation
import Gzip

/// Buffered, blocking reads from a stream of chunks.
final class ByteStream {
    private let source: () throws -> [UInt8]
    private var buffer: [UInt8] = []
    private var position = 0
    private var isAtEnd = false
    private var followsCarriageReturn = false

    /// - Parameter source: returns the next chunk, or an empty one at the end.
    init(_ source: @escaping () throws -> [UInt8]) { self.source = source }

    private convenience init(_ bytes: [UInt8]) {
        self.init { [] }
        buffer = bytes
    }

    convenience init(file: OpenFile) { self.init { try file.read() } }

    /// The next `count` bytes, or fewer at the end, without consuming them.
    func peek(_ count: Int) throws -> [UInt8] {
        while buffer.count - position < count, !isAtEnd {
            let chunk = try source()
            isAtEnd = chunk.isEmpty
            buffer.removeFirst(position)
            buffer += chunk
            position = 0
        }
        return Array(buffer[position...].prefix(count))
    }

    /// `count` bytes, or fewer at the end.
    func read(_ count: Int) throws -> [UInt8] {
        let bytes = try peek(count)
        position += bytes.count
        return bytes
    }

    /// The buffered bytes; empty at the end.
    func chunk() throws -> [UInt8] {
        _ = try peek(1)
        return try read(buffer.count - position)
    }

    /// The next line without its LF, CRLF or CR; nil at the end. A line over the limit is consumed
    /// whole and cut to `bytesMax + 1` bytes.
    func line(bytesMax: Int) throws -> [UInt8]? {
        var line: [UInt8] = []
        return try self.line { line += $0.prefix(bytesMax + 1 - line.count) } ? line : nil
    }

    /// Passes the next line to `take` in pieces.
    ///
    /// - Returns: false at the end.
    func line(_ take: (ArraySlice<UInt8>) throws -> Void) throws -> Bool {
        if followsCarriageReturn, try peek(1) == [0x0A] { position += 1 }
        followsCarriageReturn = false
        var hasLine = false
        while try position < buffer.count || !peek(1).isEmpty {
            // The limit keeps the search for an LF short where lines end with a CR.
            let limit = min(buffer.count, position + 4_096)
            let end = buffer.withUnsafeBytes { [position] bytes -> Int in
                guard let base = bytes.baseAddress else { return limit }
                func first(_ byte: Int32, before end: Int) -> Int {
                    memchr(base + position, byte, end - position).map {
                        UnsafeRawPointer($0) - base
                    } ?? end
                }
                return first(0x0D, before: first(0x0A, before: limit))
            }
            try take(buffer[position..<end])
            (position, hasLine) = (end, true)
            guard end < limit else { continue }
            followsCarriageReturn = buffer[end] == 0x0D
            position += 1
            break
        }
        return hasLine
    }

    /// Decompresses the stream if it starts with gzip's magic number.
    func decompressed() throws -> ByteStream {
        guard try peek(2) == [0x1F, 0x8B] else { return self }
        let stream = try GzipStream()
        return ByteStream { try stream.read(from: self.chunk) }
    }

    /// The whole stream as text.
    func text(as encoding: TextFile.Encoding, bytesMax: Int) throws -> String {
        let bytes: [UInt8] = try read(bytesMax + 1)
        guard bytes.count <= bytesMax else {
            throw ToolError(
                "the file exceeds \(bytesMax >> 20) MiB, the limit in \(encoding.rawValue)")
        }
        // Every byte is a character of Windows-1252, so the decoder would garble the names in a UTF-8 file.
        if encoding == .windows1252, bytes.contains(where: { $0 > 0x7F }),
            TextFile.fault(in: bytes) == nil
        {
            throw ToolError("the file is UTF-8, and not windows-1252; give it without --encoding")
        }
        do { return try TextFile.decode(bytes, as: encoding) } catch {
            throw ToolError("the file \(error)\(encoding == .utf8 ? ", or give --encoding" : "")")
        }
    }

    /// UTF-8 stays a stream of any length, which the parsers validate. Another encoding is converted in memory.
    func utf8(from encoding: TextFile.Encoding) throws -> ByteStream {
        // A zero byte is no part of JSON or XML. The decoder's error then says why, once for the file.
        guard try encoding != .utf8 || peek(4).contains(0) else { return self }
        let whole: ByteStream = encoding == .utf8 ? ByteStream(try read(4)) : self
        return ByteStream(Array(try whole.text(as: encoding, bytesMax: 256 << 20).utf8))
    }
}

/// Owns a file descriptor.
final class OpenFile: Sendable {
    let descriptor: Int32

    init(descriptor: Int32) { self.descriptor = descriptor }

    /// - Parameter path: `-` is standard input.
    convenience init(reading path: String) throws {
        let descriptor = path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw ToolError.system("cannot open the file") }
        self.init(descriptor: descriptor)
    }

    /// It has no name, so it is gone when it is closed.
    static func temporary() throws -> OpenFile {
        let directory = FileManager.default.temporaryDirectory.path
        var path = Array("\(directory)/spinectl-".utf8CString.dropLast())
        path += String(repeating: "X", count: 6).utf8CString
        let descriptor = mkstemp(&path)
        guard descriptor >= 0 else {
            throw ToolError.system("cannot create a temporary file in \(directory)")
        }
        unlink(path)
        return OpenFile(descriptor: descriptor)
    }

    deinit { close(descriptor) }

    /// Fewer bytes only at the end. The file's own position stays.
    func read(at offset: Int, upTo count: Int) throws -> [UInt8] {
        var (bytes, filled) = ([UInt8](repeating: 0, count: count), 0)
        while filled < count {
            let read: Int = bytes[filled...].withUnsafeMutableBytes { [filled] in
                pread(descriptor, $0.baseAddress, $0.count, offset + filled)
            }
            if read == 0 { break }
            if read < 0, errno != EINTR { throw ToolError.system("cannot read the file") }
            filled += max(read, 0)
        }
        bytes.removeLast(count - filled)
        return bytes
    }

    func read() throws -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = Glibc.read(descriptor, &bytes, 64 << 10)
            if count >= 0 { return Array(bytes[..<count]) }
            if errno != EINTR { throw ToolError.system("cannot read the file") }
        }
    }

    /// - Parameter name: of the file, for errors.
    func write(_ bytes: [UInt8], name: String) throws {
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0, errno != EINTR { throw ToolError.system("cannot write \(name)") }
            rest = rest.dropFirst(max(count, 0))
        }
    }
}
