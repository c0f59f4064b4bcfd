import Cryptography
import FHIRTerminology
import Foundation
import Primitives
import SNOMED
import SnapshotArchive
import Threading

/// This member's copies of the releases, which are read in place. Each is checked when it is opened, so none is synced.
struct ReleaseFiles: Sendable {
    private final class Mapping: @unchecked Sendable {
        let bytes: UnsafeMutableRawBufferPointer

        init(_ file: FileHandle, count: Int) throws {
            let start: UnsafeMutableRawPointer? = mmap(
                nil, count, PROT_READ, MAP_PRIVATE, file.fileDescriptor, 0)
            guard start != MAP_FAILED else {
                throw POSIXError(POSIXErrorCode(rawValue: errno) ?? .ENOMEM)
            }
            bytes = UnsafeMutableRawBufferPointer(start: start, count: count)
        }

        deinit { munmap(bytes.baseAddress, bytes.count) }
    }

    let directory: String

    /// Fetches the release unless its file is whole.
    func open(_ entry: ReleaseCatalogue.Entry, from records: ReleaseRecords) async throws -> Release
    {
        if let release = try await offload({ try map(entry) }) { return release }
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true,
            attributes: [.posixPermissions: 0o700])
        // A request may still read an earlier mapping of the name.
        unlink(path(entry))
        let descriptor: Int32 = Glibc.open(
            path(entry), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw POSIXError(POSIXErrorCode(rawValue: errno) ?? .EIO) }
        let file = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
        var release: Release?
        // A part must not keep the last of a disk's space.
        defer { if release == nil { unlink(path(entry)) } }
        for (key, range) in entry.chunks {
            try Task.checkCancellation()
            var frame: Bytes = try await records.record(key, linearizable: false).value
            if frame.isEmpty { frame = try await records.record(key, linearizable: true).value }
            guard case .success(let bytes) = Zstandard.decompress(frame[...], size: range.count)
            else {
                throw TerminologyError(
                    .invalid, "its record \(key) is missing or damaged; import it again")
            }
            try await offload { try file.write(contentsOf: bytes) }
        }
        release = try await offload { try map(entry) }
        guard let release else {
            throw TerminologyError(
                .invalid, "its records do not have its checksum; import it again")
        }
        return release
    }

    func removeAll(but kept: [ReleaseCatalogue.Entry]) throws {
        guard FileManager.default.fileExists(atPath: directory) else { return }
        for name in try FileManager.default.contentsOfDirectory(atPath: directory)
        where !kept.contains(where: { $0.id == name }) {
            try FileManager.default.removeItem(atPath: "\(directory)/\(name)")
        }
    }

    private func path(_ entry: ReleaseCatalogue.Entry) -> String { "\(directory)/\(entry.id)" }

    /// nil if the file is missing or damaged.
    private func map(_ entry: ReleaseCatalogue.Entry) throws -> Release? {
        guard let file = FileHandle(forReadingAtPath: path(entry)) else { return nil }
        // Reading, unlike a mapping, reports a bad sector as an error, and leaves no pages in the process.
        var (buffer, count): (Bytes, Int) = (
            Bytes(repeating: 0, count: ReleaseCatalogue.chunkBytes), 0
        )
        let digest = try RunningSHA256()
        while case let length = read(file.fileDescriptor, &buffer, ReleaseCatalogue.chunkBytes),
            length > 0
        {
            try digest.update(length == buffer.count ? buffer : Bytes(buffer.prefix(length)))
            count += length
        }
        guard count == entry.bytes, Hex.encode(try digest.finish()) == entry.sha256 else {
            return nil
        }
        let mapping = try Mapping(file, count: count)
        defer { madvise(mapping.bytes.baseAddress, count, MADV_DONTNEED) }
        return try Release(bytes: UnsafeRawBufferPointer(mapping.bytes), owner: mapping)
    }
}
