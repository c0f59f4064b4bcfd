import AccessModel
import Glibc
import Primitives

/// The file that holds this member's audit entries until the chain has them (docs/formats/access.md, "Audit journal").
///
/// It is allocated in advance and mapped, so an append is a copy into the page cache, which outlives the process. Only
/// its creation and `close` sync it. Both block.
package final class AuditJournal: Sendable {
    /// Encrypts entries as the data directory is encrypted. The number is the entry's.
    package typealias Cipher = (
        seal: @Sendable (Bytes, UInt64) throws -> Bytes, open: @Sendable (Bytes, UInt64) -> Bytes?
    )

    /// What the previous run has left.
    package struct Remains: Sendable {
        /// Encoded, in the order of each ring. The chain may have some of them.
        var entries: [Bytes] = []
        /// Set if entries may have been lost. It is among `entries` too.
        var gap: AuditGap?
    }

    /// For each of the two lanes. While a ring is full, responses wait for the chain.
    static let ringBytes = 4 << 20
    private static let label = Bytes("spine-journal-1\n".utf8)
    private static let bootBytes = 36
    /// Offsets in the header. The checksum covers the bytes before it.
    private static let offsets = (base: 52, checksum: 60, isClosed: 64, rings: 72)
    private static let headerBytes = 4_096

    package let remains: Remains
    /// Why the file could not be made. Its rings then take nothing.
    package let failure: String?
    let shared, own: AuditRing
    /// Holds `remains.entries`.
    let carried: AuditRing
    private let mapping: Mapping?

    /// The rings keep it alive.
    final class Mapping: @unchecked Sendable {
        let bytes: UnsafeMutableRawBufferPointer

        /// - Parameter file: is closed.
        init(_ file: Int32, size: Int) throws(Failure) {
            defer { Glibc.close(file) }
            let code: Int32 = posix_fallocate(file, 0, off_t(size))
            guard code == 0 else { throw Failure(code) }
            let start = mmap(nil, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)
            guard start != MAP_FAILED else { throw Failure(errno) }
            bytes = UnsafeMutableRawBufferPointer(start: start, count: size)
        }

        deinit { munmap(bytes.baseAddress, bytes.count) }

        func sync() throws(Failure) {
            guard msync(bytes.baseAddress, bytes.count, MS_SYNC) == 0 else { throw Failure(errno) }
        }
    }

    struct Failure: Error, CustomStringConvertible {
        let description: String

        init(_ code: Int32) { description = String(cString: strerror(code)) }
    }

    /// Replaces the directory's journal with a new one, which carries the old one's entries.
    ///
    /// - Parameter crashedRun: when the previous run began, if it is known to have crashed.
    package init(
        directory: String, member: NodeID, cipher: Cipher?, crashedRun: UTCTime?, now: UTCTime
    ) {
        let path = "\(directory)/audit-journal"
        var boot: Bytes = Self.read("/proc/sys/kernel/random/boot_id") ?? []
        boot = Bytes((boot + Bytes(repeating: 0, count: Self.bootBytes)).prefix(Self.bootBytes))
        remains = Self.remains(
            of: Self.read(path), boot, member, cipher, crashedRun: crashedRun, now: now)
        let base = UInt64.random(in: 1 << 32..<1 << 62)
        func rings(in mapping: Mapping?) -> [AuditRing] {
            Self.layout(size: mapping?.bytes.count ?? 0).map {
                AuditRing(mapping, $0, base: base, cipher: cipher, now: now)
            }
        }
        var made: (mapping: Mapping?, rings: [AuditRing], failure: String?)
        do throws(Failure) {
            let file = open("\(path).new", O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
            guard file >= 0 else { throw Failure(errno) }
            let size: Int = remains.entries.reduce(Self.headerBytes + 2 * Self.ringBytes) {
                $0 + $1.count + AuditRing.overheadMax
            }
            let mapping = try Mapping(file, size: size)
            var header = ByteWriter()
            header.writeRaw(Self.label + boot)
            header.write(base)
            header.write(CRC32C.checksum(header.bytes))
            mapping.bytes.copyBytes(from: header.bytes)
            made = (mapping, rings(in: mapping), nil)
            for entry in remains.entries where made.rings[2].append(entry[...]) == nil {
                throw Failure(EIO)
            }
            try mapping.sync()
            let parent = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
            defer { Glibc.close(parent) }
            guard rename("\(path).new", path) == 0, fsync(parent) == 0 else { throw Failure(errno) }
        } catch {
            unlink("\(path).new")
            made = (nil, rings(in: nil), "cannot write \(path): \(error)")
        }
        (mapping, failure) = (made.mapping, made.failure)
        (shared, own, carried) = (made.rings[0], made.rings[1], made.rings[2])
    }

    /// Marks a clean stop, after which a power loss takes nothing.
    func close() throws(Failure) {
        try mapping?.sync()
        mapping?.bytes[Self.offsets.isClosed] = 1
        try mapping?.sync()
    }

    private static func layout(size: Int) -> [AuditRing.Layout] {
        let starts: [Int] = (0..<3).map { min(size, headerBytes + $0 * ringBytes) } + [size]
        return (0..<3).map {
            AuditRing.Layout(
                counters: offsets.rings + $0 * AuditRing.counterBytes,
                records: starts[$0]..<starts[$0 + 1])
        }
    }

    private static func remains(
        of file: Bytes?, _ boot: Bytes, _ member: NodeID, _ cipher: Cipher?, crashedRun: UTCTime?,
        now: UTCTime
    ) -> Remains {
        var found = Remains()
        func gap(from: UTCTime, _ cause: String) -> AuditGap {
            AuditGap(member: "\(member)", from: from, until: now, cause: cause)
        }
        if let file, file.count >= headerBytes, file.starts(with: label),
            case let (base, checksum) = file.withUnsafeBytes({
                (
                    $0.loadUnaligned(fromByteOffset: offsets.base, as: UInt64.self),
                    $0.loadUnaligned(fromByteOffset: offsets.checksum, as: UInt32.self)
                )
            }), checksum == CRC32C.checksum(file[..<offsets.checksum])
        {
            let rings: [AuditRing.Contents] = layout(size: file.count).map {
                AuditRing.Contents(of: file, $0, base: base, cipher: cipher)
            }
            found.entries = rings.reversed().flatMap(\.entries)
            // The header reached the disk at some time after the newest of these.
            let newest: UTCTime = min(now, rings.map(\.since).max() ?? now)
            let open: [UTCTime] = rings.filter { !$0.isWhole || !$0.entries.isEmpty }.map(\.since)
            // Threads may append in another order than that of their entries' times.
            let from: UTCTime = open.reduce(newest, min).adding(seconds: -1)
            if file[offsets.isClosed] != 1, !file.dropFirst(label.count).starts(with: boot) {
                found.gap = gap(from: from, "its machine stopped")
            } else if !rings.allSatisfy(\.isWhole) {
                found.gap = gap(from: from, "its journal is damaged")
            }
        } else if file != nil || crashedRun != nil {
            found.gap = gap(
                from: crashedRun ?? UTCTime(microseconds: 0),
                file == nil ? "its journal is missing" : "its journal is damaged")
        }
        if let gap = found.gap {
            var writer = ByteWriter()
            gap.entry.encode(into: &writer)
            found.entries.append(writer.bytes)
        }
        return found
    }

    /// Returns nil if there is no such file, and otherwise the bytes before its end or the first error.
    private static func read(_ path: String) -> Bytes? {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return errno == ENOENT ? nil : [] }
        defer { Glibc.close(file) }
        var (bytes, piece) = (Bytes(), Bytes(repeating: 0, count: 1 << 18))
        while case let count = Glibc.read(file, &piece, piece.count), count > 0 {
            bytes += piece[..<count]
        }
        return bytes
    }
}
