/// Builds an archive of regular files in the POSIX ustar format.
struct TarWriter {
    private static let blockBytes = 512
    static let pathBytesMax = 100

    private var bytes: [UInt8] = []
    private let time: Int

    /// - Parameter time: of every file, in seconds since 1970.
    init(time: Int) { self.time = min(max(time, 0), 0o77_777_777_777) }

    mutating func add(_ path: String, _ contents: [UInt8]) {
        precondition(path.utf8.count <= Self.pathBytesMax, "\(path) is too long for ustar")
        var header = [UInt8](repeating: 0, count: Self.blockBytes)
        func put(_ text: String, at offset: Int) {
            header.replaceSubrange(offset..<offset + text.utf8.count, with: text.utf8)
        }
        func put(_ number: Int, digits: Int, at offset: Int) {
            let octal = String(number, radix: 8)
            put(String(repeating: "0", count: digits - octal.count) + octal + "\0", at: offset)
        }
        put(path, at: 0)
        put(0o600, digits: 7, at: 100)
        put(0, digits: 7, at: 108)  // uid
        put(0, digits: 7, at: 116)  // gid
        put(contents.count, digits: 11, at: 124)
        put(time, digits: 11, at: 136)
        put("        ", at: 148)  // The checksum counts its own field as spaces.
        put("0", at: 156)  // A regular file.
        put("ustar\u{0}00", at: 257)
        put(header.reduce(0) { $0 + Int($1) }, digits: 6, at: 148)
        bytes += header
        bytes += contents
        bytes += repeatElement(0, count: -contents.count & (Self.blockBytes - 1))
    }

    var archive: [UInt8] { bytes + repeatElement(0, count: 2 * Self.blockBytes) }
}
