import Foundation
import SNOMED

/// A file on disk or in a zip archive.
struct InputFile {
    typealias Consumer = (UnsafeRawBufferPointer) throws(ReleaseError) -> Void

    /// In an archive, this is the archive's path followed by the entry's.
    let path: String
    let size: Int
    var entry: (archive: ZipArchive, index: Int)?

    var name: String { String(path.split(separator: "/").last ?? "") }

    func read(_ consume: Consumer) throws(ReleaseError) {
        if let entry { return try entry.archive.read(self, at: entry.index, consume) }
        let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw failure(strerror(errno)) }
        defer { close(descriptor) }
        guard try pump(to: consume, { Glibc.read(descriptor, $0.baseAddress, $0.count) }) else {
            throw failure(strerror(errno))
        }
    }

    func bytes(max limit: Int) throws(ReleaseError) -> [UInt8] {
        guard size <= limit else { throw ReleaseError("\(path) is larger than \(limit) bytes") }
        var bytes: [UInt8] = []
        try read { bytes += $0 }
        return bytes
    }

    /// Passes on what `fill` reads until it returns 0. Returns false if it returns an error.
    func pump(to consume: Consumer, _ fill: (UnsafeMutableRawBufferPointer) -> Int)
        throws(ReleaseError) -> Bool
    {
        let buffer: UnsafeMutableRawBufferPointer = .allocate(byteCount: 1 << 18, alignment: 1)
        defer { buffer.deallocate() }
        var total: Int = 0
        while true {
            let count: Int = fill(buffer)
            if count <= 0 { return count == 0 }
            total += count
            guard total <= size else {
                throw ReleaseError("\(path) is longer than its stated size")
            }
            try consume(UnsafeRawBufferPointer(rebasing: buffer[..<count]))
        }
    }

    func failure(_ cause: UnsafePointer<CChar>) -> ReleaseError {
        ReleaseError("cannot read \(path): \(String(cString: cause))")
    }
}

/// Finds the files in directories and in zip archives, which can be nested.
struct InputListing {
    static let fileCountMax: Int = 100_000
    static let directoryDepthMax: Int = 32
    static let archiveDepthMax: Int = 4
    /// Archives inside archives are held in memory, up to this size in all.
    static let nestedBytesMax: Int = 4 << 30

    private(set) var files: [InputFile] = []
    private var visited: Int = 0
    private var nestedBytes: Int = 0

    init(path: String) throws(ReleaseError) { try add(path: path, depth: 0) }

    /// Whether macOS added this beside the real files.
    private static func isLitter(_ name: some StringProtocol) -> Bool {
        name == "__MACOSX" || name == ".DS_Store" || name.hasPrefix("._")
    }

    private mutating func count(_ path: String) throws(ReleaseError) {
        visited += 1
        guard visited <= Self.fileCountMax else {
            throw ReleaseError("more than \(Self.fileCountMax) files were found, at \(path)")
        }
    }

    private mutating func add(path: String, depth: Int) throws(ReleaseError) {
        try count(path)
        var status = stat()
        guard stat(path, &status) == 0 else {
            throw InputFile(path: path, size: 0).failure(strerror(errno))
        }
        if status.st_mode & S_IFMT == S_IFREG {
            return try add(InputFile(path: path, size: status.st_size), depth: 0)
        }
        guard status.st_mode & S_IFMT == S_IFDIR else {
            throw ReleaseError("\(path) is neither a regular file nor a directory")
        }
        guard depth < Self.directoryDepthMax else {
            throw ReleaseError("\(path) is more than \(Self.directoryDepthMax) directories deep")
        }
        let names: [String]
        do { names = try FileManager.default.contentsOfDirectory(atPath: path) } catch {
            throw ReleaseError("cannot list \(path): \(error.localizedDescription)")
        }
        for name in names.sorted() where !Self.isLitter(name) {
            try add(path: path.hasSuffix("/") ? path + name : "\(path)/\(name)", depth: depth + 1)
        }
    }

    private mutating func add(_ file: InputFile, depth: Int) throws(ReleaseError) {
        guard file.name.lowercased().hasSuffix(".zip") else { return files.append(file) }
        guard depth < Self.archiveDepthMax else {
            throw ReleaseError("\(file.path) is more than \(Self.archiveDepthMax) archives deep")
        }
        let bytes: [UInt8]? =
            depth == 0 ? nil : try file.bytes(max: Self.nestedBytesMax - nestedBytes)
        nestedBytes += bytes?.count ?? 0
        let archive: ZipArchive = try ZipArchive(path: file.path, bytes: bytes)
        for index in 0..<archive.entryCount {
            try count(file.path)
            guard let inner = try archive.file(at: index),
                !inner.path.dropFirst(file.path.count).split(separator: "/").contains(
                    where: Self.isLitter)
            else { continue }
            try add(inner, depth: depth + 1)
        }
    }
}
