import BackupRepository
import Cryptography
import Glibc
import Primitives
import SnapshotArchive
import Synchronization

/// Blocks of records in a temporary file without a name. They are compressed, and encrypted under a key that exists only
/// in memory, so the scratch disk keeps no patient data. One task appends, and then any number may read.
package final class ScratchFile: @unchecked Sendable {
    private static let compressionLevel: Int32 = -5

    private let descriptor: Int32
    private let directory: String
    private let cipher: ChaChaPoly
    /// The cipher has one context, and the shards of a split read their ancestor's file at once.
    private let reading = Mutex(())
    private(set) var size = 0

    init(in directory: String) throws {
        cipher = try ChaChaPoly(key: try Crypto.randomBytes(32))
        self.directory = directory
        var template = Array("\(directory)/spinectl-XXXXXX".utf8CString)
        descriptor = mkstemp(&template)
        guard descriptor >= 0 else {
            throw Workspace.failure("create a temporary file in", directory)
        }
        unlink(template)
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
    }

    deinit { close(descriptor) }

    func append(_ block: Bytes) throws {
        // The size is sealed with the frame, so that a damaged one allocates nothing.
        var content = ByteWriter()
        content.write(UInt32(block.count))
        content.writeRaw(try Zstandard.compress(block, level: Self.compressionLevel))
        var header = ByteWriter(reserving: content.count + 32)
        header.write(UInt32(content.count + ChaChaPoly.tagBytes))
        var sealed = header.bytes
        try cipher.seal(
            content.bytes[...], nonce: ChaChaPoly.nonce(counter: UInt64(size)), into: &sealed)
        var rest = sealed[...]
        while !rest.isEmpty {
            let written = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
            guard written > 0 else {
                throw Workspace.failure("write a temporary file (see --scratch-dir) in", directory)
            }
            rest = rest.dropFirst(written)
        }
        size += sealed.count
    }

    /// Returns the block at `offset`, and moves `offset` to the next one.
    func block(at offset: inout Int) throws -> Bytes {
        var header = ByteReader(try readExactly(descriptor, at: offset, count: 4, of: directory))
        let count = Int(try header.read(UInt32.self, "length"))
        var content: Bytes = []
        guard offset + 4 + count <= size,
            case let sealed = try readExactly(
                descriptor, at: offset + 4, count: count, of: directory),
            reading.withLock({ _ in
                cipher.open(
                    sealed[...], nonce: ChaChaPoly.nonce(counter: UInt64(offset)), into: &content)
            })
        else { throw BackupProblem(.altered, "a temporary file in \(directory) was damaged") }
        offset += 4 + count
        var fields = ByteReader(content)
        let blockBytes = Int(try fields.read(UInt32.self, "size"))
        return try Zstandard.decompress(content.suffix(fields.remaining), size: blockBytes).get()
    }
}

package func readExactly(_ descriptor: Int32, at offset: Int, count: Int, of path: String) throws
    -> Bytes
{
    try Bytes(unsafeUninitializedCapacity: count) { buffer, filled in
        while filled < count {
            let got = pread(
                descriptor, buffer.baseAddress?.advanced(by: filled), count - filled,
                offset + filled)
            if got == 0 { errno = EIO }
            guard got > 0 else { throw Workspace.failure("read", path) }
            filled += got
        }
    }
}
