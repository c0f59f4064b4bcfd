import JSON
import Primitives

/// `manifest.json` as it is on disk, with its SHA-256 and what `manifest.sha256` says of it.
struct ManifestFile {
    var bytes: Bytes
    var digest: SHA256Digest
    /// True if the file on disk has a byte order mark or CRLF line ends, which `bytes` does not.
    private(set) var wasConverted = false

    /// - Throws: `noManifest` when there is none.
    init(in directory: ArchiveDirectory) throws(ArchiveError) {
        do throws(ArchiveError) {
            bytes = try directory.read(
                object: ArchiveLayout.manifest, limit: ArchiveLimits.manifestBytesMax)
        } catch {
            throw error.isMissingFile ? .noManifest(path: directory.path) : error
        }
        // The writer produces neither, so undoing a text-mode copy gives back the original bytes,
        // and every hash is checked against those.
        let original = Self.withoutTextConversion(bytes)
        wasConverted = original.count != bytes.count
        bytes = original
        digest = try SHA256Digest(of: bytes)
    }

    private static func withoutTextConversion(_ bytes: Bytes) -> Bytes {
        let (carriageReturn, lineFeed) = (UInt8(ascii: "\r"), UInt8(ascii: "\n"))

        var original = Bytes()
        original.reserveCapacity(bytes.count)
        for byte in bytes.withoutByteOrderMark {
            if byte == lineFeed, original.last == carriageReturn { original.removeLast() }
            original.append(byte)
        }
        return original
    }

    /// Compares the digest with the one kept beside the manifest.
    ///
    /// - Returns: false if the file states the right digest, but not in the writer's spelling.
    @discardableResult
    func expectDigestFile(in directory: ArchiveDirectory) throws(ArchiveError) -> Bool {
        let line = try directory.read(object: ArchiveLayout.manifestDigest, limit: 4_096)
        if line == Bytes(ArchiveLayout.digestLine(digest).utf8) { return true }
        let converted = Self.withoutTextConversion(line)
        // `sha256sum -b` writes an asterisk, and Windows tools write upper case.
        let spellings = ["\(digest)", "\(digest)".uppercased()].flatMap { hex in
            ["  ", " *"].map { Bytes("\(hex)\($0)\(ArchiveLayout.manifest)\n".utf8) }
        }
        guard spellings.contains(converted) else {
            throw .damaged(
                path: directory.path(of: ArchiveLayout.manifest),
                reason: "its SHA-256 \(digest) is not the one in \(ArchiveLayout.manifestDigest)")
        }
        return false
    }

    func expect(_ expected: SHA256Digest?, in directory: ArchiveDirectory) throws(ArchiveError) {
        guard let expected, expected != digest else { return }
        throw .unexpectedManifest(
            path: directory.path(of: ArchiveLayout.manifest), expected: expected, found: digest)
    }

    func decoded(in directory: ArchiveDirectory) throws(ArchiveError) -> Manifest {
        let path = directory.path(of: ArchiveLayout.manifest)
        do throws(ManifestProblem) {
            return try Manifest(decoding: bytes)
        } catch {
            switch error {
            case .malformed(let reason): throw .damaged(path: path, reason: reason)
            case .unsupportedVersion(let found):
                throw .unsupportedVersion(
                    path: path, found: found, supported: Manifest.formatVersion)
            }
        }
    }
}
