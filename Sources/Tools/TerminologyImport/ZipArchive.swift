import CZip
import Glibc
import SNOMED

/// A zip file that libzip reads.
final class ZipArchive {
    private let handle: OpaquePointer
    private let path: String

    /// - Parameter bytes: the content of an archive that is inside another, and so is not a file.
    init(path: String, bytes: [UInt8]? = nil) throws(ReleaseError) {
        var error = zip_error_t()
        zip_error_init(&error)
        defer { zip_error_fini(&error) }
        let source: OpaquePointer?
        if let bytes {
            // The source frees this copy.
            let copy: UnsafeMutableRawPointer? = malloc(bytes.count + 1)
            copy?.copyMemory(from: bytes, byteCount: bytes.count)
            source = zip_source_buffer_create(copy, zip_uint64_t(bytes.count), 1, &error)
        } else {
            source = zip_source_file_create(path, 0, -1, &error)
        }
        guard let source, let handle = zip_open_from_source(source, ZIP_RDONLY, &error) else {
            zip_source_free(source)
            throw ReleaseError(
                "cannot open \(path): \(String(cString: zip_error_strerror(&error))); "
                    + "check that the download is complete")
        }
        (self.handle, self.path) = (handle, path)
    }

    deinit { zip_discard(handle) }

    var entryCount: Int { Int(zip_get_num_entries(handle, 0)) }

    /// Returns nil for a directory.
    func file(at index: Int) throws(ReleaseError) -> InputFile? {
        var entry = zip_stat_t()
        guard zip_stat_index(handle, zip_uint64_t(index), 0, &entry) == 0, let raw = entry.name
        else { throw ReleaseError("cannot list \(path): \(String(cString: zip_strerror(handle)))") }
        // Some Windows programs separate folders with backslashes.
        let name: String = "\(path)/" + String(cString: raw).replacing("\\", with: "/")
        if name.hasSuffix("/") { return nil }
        return InputFile(path: name, size: Int(clamping: entry.size), entry: (self, index))
    }

    /// Reads an entry, and verifies its checksum at the end.
    func read(_ file: InputFile, at index: Int, _ consume: InputFile.Consumer) throws(ReleaseError)
    {
        guard let stream = zip_fopen_index(handle, zip_uint64_t(index), 0) else {
            throw file.failure(zip_strerror(handle))
        }
        defer { zip_fclose(stream) }
        let succeeded: Bool = try file.pump(to: consume) {
            Int(zip_fread(stream, $0.baseAddress, zip_uint64_t($0.count)))
        }
        if !succeeded { throw file.failure(zip_file_strerror(stream)) }
    }
}
