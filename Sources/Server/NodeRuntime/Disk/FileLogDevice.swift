import Glibc
import Primitives
import ReplicatedLog
import Synchronization

/// The log's segments as files of one directory, `segment-<number in 16 hexadecimal digits>.log`.
///
/// A segment is made under a name of its own, filled, synced and then renamed, and the directory is
/// synced: it appears whole or not at all (`LogDevice.create`). The space is reserved, so a full
/// disk is met when a segment is made, not in the middle of one; except where the file system writes to
/// new places, as btrfs does. Then there is room in `reserve`. The directory is locked while this
/// exists: two processes writing one log would destroy it.
///
/// Every call blocks; none belongs on the cooperative pool or an event loop. Files stay open while
/// a reader holds them, so a segment may be removed under a read.
package final class FileLogDevice: LogDevice {
    /// An open file, closed with the last reference.
    private final class File: Sendable {
        let descriptor: Int32
        let path: String
        init(descriptor: Int32, path: String) {
            self.descriptor = descriptor
            self.path = path
        }
        deinit { unlockAndClose(descriptor) }
    }

    private let path: String
    private let reserve: SpaceReserve?
    private let isReadOnly: Bool
    private let directory: File
    /// In the order of opening, so the segment that is being written is usually among the last.
    private let open = Mutex<[(segment: SegmentNumber, file: File)]>([])
    private let ahead = Mutex(SpaceAhead())
    /// The buffer of `prepare`. A new one would take a page fault for each of its pages.
    private let stretch = Mutex<Bytes>([])

    /// Opens the directory, which is made when it is missing (its parent is not), and locks it.
    ///
    /// - Parameter directory: the path of the directory.
    /// - Throws: `EWOULDBLOCK` (11) when another process holds the lock.
    package convenience init(directory path: String) throws(LogDeviceError) {
        try self.init(directory: path, reserve: nil)
    }

    /// - Parameter reserve: on the same file system, for when that is full.
    /// - Parameter isReadOnly: drops every change, and takes no lock. The entries of a log that is opened
    ///   on it can be read, because its recovery writes no other bytes over them.
    init(directory path: String, reserve: SpaceReserve?, isReadOnly: Bool = false)
        throws(LogDeviceError)
    {
        (self.path, self.reserve, self.isReadOnly) = (path, reserve, isReadOnly)
        if isReadOnly {
            directory = try Self.openDirectory(path)
            return
        }
        if mkdir(path, 0o700) == 0 {
            try Self.syncDirectory(Self.parent(of: path))
        } else if errno != EEXIST {
            throw Self.failure(.list, nil, path)
        }
        directory = try Self.openDirectory(path)
        if flock(directory.descriptor, LOCK_EX | LOCK_NB) != 0 {
            throw Self.failure(.list, nil, path, "locked by another process")
        }
        for name in try Self.names(in: path) where name.hasSuffix(Self.unfinishedSuffix) {
            let unfinished = "\(path)/\(name)"
            guard unlink(unfinished) == 0 else {
                throw Self.failure(.remove, nil, unfinished)
            }
        }
    }

    // MARK: - LogDevice

    package func listSegments() throws(LogDeviceError) -> [LogDeviceSegment] {
        var found: [LogDeviceSegment] = []
        for name in try Self.names(in: path) {
            guard let number = Self.number(of: name) else { continue }
            let file = try file(of: number, for: .list)
            var status = stat()
            guard fstat(file.descriptor, &status) == 0 else {
                throw Self.failure(.list, number, file.path)
            }
            found.append(LogDeviceSegment(number: number, bytes: Int(status.st_size)))
        }
        return found.sorted { $0.number < $1.number }
    }

    package func create(
        _ segment: SegmentNumber, bytes: Int, header: UnsafeRawBufferPointer
    ) throws(LogDeviceError) {
        guard !isReadOnly else { return }
        let final = path(of: segment)
        let temporary = final + Self.unfinishedSuffix
        guard access(final, F_OK) != 0 else {
            throw LogDeviceError(
                .create, segment: segment, errorNumber: EEXIST, detail: "\(final): exists")
        }
        let file = try withRoom(for: bytes) { () throws(LogDeviceError) in
            try Self.make(temporary, named: final, segment, bytes: bytes, header: header)
        }
        guard fsync(directory.descriptor) == 0 else { throw Self.failure(.create, segment, path) }
        open.withLock { files in
            files.removeAll { $0.segment == segment }
            files.append((segment: segment, file: file))
        }
    }

    /// Leaves nothing behind when it throws.
    private static func make(
        _ temporary: String, named final: String, _ segment: SegmentNumber, bytes: Int,
        header: UnsafeRawBufferPointer
    ) throws(LogDeviceError) -> File {
        let descriptor = Glibc.open(temporary, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw failure(.create, segment, temporary) }
        let file = File(descriptor: descriptor, path: final)
        do throws(LogDeviceError) {
            var outcome: Int32
            repeat { outcome = posix_fallocate(descriptor, 0, off_t(bytes)) } while outcome == EINTR
            guard outcome == 0 else {
                throw failure(.create, segment, temporary, number: outcome)
            }
            try writeAll(header, at: 0, to: file, segment, .create)
            guard fsync(descriptor) == 0, rename(temporary, final) == 0 else {
                throw failure(.create, segment, temporary)
            }
        } catch {
            _ = unlink(temporary)
            throw error
        }
        return file
    }

    package func read(
        _ segment: SegmentNumber, at offset: Int, into buffer: UnsafeMutableRawBufferPointer
    ) throws(LogDeviceError) {
        let file = try file(of: segment, for: .read)
        var done = 0
        while done < buffer.count {
            let count = pread(
                file.descriptor, buffer.baseAddress! + done, buffer.count - done,
                off_t(offset + done))
            if count > 0 {
                done += count
            } else if count == 0 {
                throw LogDeviceError(
                    .read, segment: segment, errorNumber: 0,
                    detail: "\(file.path): ends before byte \(offset + buffer.count)")
            } else if errno != EINTR {
                throw Self.failure(.read, segment, file.path)
            }
        }
    }

    package func write(
        _ segment: SegmentNumber, at offset: Int, _ bytes: UnsafeRawBufferPointer
    ) throws(LogDeviceError) {
        guard !isReadOnly else { return }
        let file = try file(of: segment, for: .write)
        // The same bytes in the same place, if a part of them was written.
        try withRoom(for: bytes.count) { () throws(LogDeviceError) in
            try Self.writeAll(bytes, at: offset, to: file, segment, .write)
        }
        ahead.withLock { $0.wrote(bytes.count, at: offset, of: segment) }
    }

    /// `fdatasync`: the file's size never changes after `create`, so what it leaves out is not
    /// needed to read the segment back. A lack of space that comes to light only here is a failure: the
    /// pages that had no place may be gone.
    package func sync(_ segment: SegmentNumber) throws(LogDeviceError) {
        guard !isReadOnly else { return }
        let file = try file(of: segment, for: .sync)
        guard fdatasync(file.descriptor) == 0 else {
            throw Self.failure(.sync, segment, file.path)
        }
    }

    /// Writes zeroes over a stretch that reads as zeroes (`SpaceAhead`): whatever a crash keeps of
    /// them, the file is the same. Nobody else writes meanwhile.
    package func prepare() throws(LogDeviceError) {
        guard let (segment, offset) = ahead.withLock({ $0.next() }) else { return }
        let file = try file(of: segment, for: .write)
        let isWritten: Bool = stretch.withLock { buffer -> Bool in
            if buffer.isEmpty { buffer = Bytes(repeating: 0, count: SpaceAhead.stretchBytes) }
            // Readahead would cache the stretch in large folios, and each small append and its sync visit every
            // block of their folio. The advice changes no result, so its failure does not matter.
            _ = posix_fadvise(file.descriptor, 0, 0, POSIX_FADV_RANDOM)
            let count: Int = pread(file.descriptor, &buffer, SpaceAhead.stretchBytes, off_t(offset))
            _ = posix_fadvise(file.descriptor, 0, 0, POSIX_FADV_NORMAL)
            // Nothing is read behind the segment's end, or where the disk fails. A write may find no room on a
            // file system that writes to new places. The log does without.
            guard count > 0, buffer[..<count].withUnsafeBytes({ Sector.isZero($0) }) else {
                return false
            }
            return pwrite(file.descriptor, buffer, count, off_t(offset)) > 0
        }
        if isWritten { try sync(segment) }
    }

    package func remove(_ segment: SegmentNumber) throws(LogDeviceError) {
        guard !isReadOnly else { return }
        let path = path(of: segment)
        open.withLock { files in files.removeAll { $0.segment == segment } }
        try withRoom(for: 0) { () throws(LogDeviceError) in
            guard unlink(path) == 0 else { throw Self.failure(.remove, segment, path) }
        }
        guard fsync(directory.descriptor) == 0 else {
            throw Self.failure(.remove, segment, self.path)
        }
    }

    /// Does again what a full disk has refused, while there is something left of the reserve.
    ///
    /// - Parameter body: can be done again after it has thrown.
    private func withRoom<Result>(
        for bytes: Int, _ body: () throws(LogDeviceError) -> Result
    ) throws(LogDeviceError) -> Result {
        while true {
            do throws(LogDeviceError) {
                return try body()
            } catch {
                guard SpaceReserve.isLack(error.errorNumber), let reserve else { throw error }
                guard !reserve.release(bytes) else { continue }
                var last = error
                last.detail +=
                    "; the disk reserve (--disk-reserve-bytes) is used up: free disk space"
                throw last
            }
        }
    }

    // MARK: - Names and files

    private static let prefix = "segment-"
    private static let suffix = ".log"
    private static let unfinishedSuffix = ".new"

    private func path(of segment: SegmentNumber) -> String {
        let digits = String(segment.rawValue, radix: 16)
        let zeroes = String(repeating: "0", count: 16 - digits.count)
        return "\(path)/\(Self.prefix)\(zeroes)\(digits)\(Self.suffix)"
    }

    /// Another may open the directory from now on: nothing is written through this one any more.
    func release() { flock(directory.descriptor, LOCK_UN) }

    private static func number(of name: String) -> SegmentNumber? {
        guard name.hasPrefix(prefix), name.hasSuffix(suffix) else { return nil }
        let digits = name.dropFirst(prefix.count).dropLast(suffix.count)
        guard digits.count == 16 else { return nil }
        return UInt64(digits, radix: 16).map { SegmentNumber($0) }
    }

    private func file(
        of segment: SegmentNumber, for operation: LogDeviceError.Operation
    ) throws(LogDeviceError) -> File {
        if let known = open.withLock({ Self.find(segment, in: $0) }) { return known }
        let path = path(of: segment)
        let descriptor = Glibc.open(path, (isReadOnly ? O_RDONLY : O_RDWR) | O_CLOEXEC)
        guard descriptor >= 0 else { throw Self.failure(operation, segment, path) }
        let file = File(descriptor: descriptor, path: path)
        // Two readers may both have opened it: the first stays, the other is closed.
        return open.withLock { files -> File in
            if let first = Self.find(segment, in: files) { return first }
            files.append((segment: segment, file: file))
            return file
        }
    }

    private static func find(
        _ segment: SegmentNumber, in files: [(segment: SegmentNumber, file: File)]
    ) -> File? {
        files.last(where: { $0.segment == segment })?.file
    }

    private static func names(in path: String) throws(LogDeviceError) -> [String] {
        guard let stream = opendir(path) else { throw failure(.list, nil, path) }
        defer { closedir(stream) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else {
                guard errno == 0 else { throw failure(.list, nil, path) }
                return names
            }
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { raw in
                String(decoding: raw.prefix { $0 != 0 }, as: UTF8.self)
            }
            names.append(name)
        }
    }

    private static func openDirectory(_ path: String) throws(LogDeviceError) -> File {
        let descriptor = Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { throw failure(.list, nil, path) }
        return File(descriptor: descriptor, path: path)
    }

    private static func syncDirectory(_ path: String) throws(LogDeviceError) {
        let directory = try openDirectory(path)
        guard fsync(directory.descriptor) == 0 else { throw failure(.list, nil, path) }
    }

    private static func parent(of path: String) -> String {
        let trimmed = path.last == "/" ? path.dropLast() : path[...]
        guard let slash = trimmed.lastIndex(of: "/") else { return "." }
        return slash == trimmed.startIndex ? "/" : String(trimmed[..<slash])
    }

    private static func writeAll(
        _ bytes: UnsafeRawBufferPointer, at offset: Int, to file: File,
        _ segment: SegmentNumber, _ operation: LogDeviceError.Operation
    ) throws(LogDeviceError) {
        var done = 0
        while done < bytes.count {
            let count = pwrite(
                file.descriptor, bytes.baseAddress! + done, bytes.count - done,
                off_t(offset + done))
            if count > 0 {
                done += count
            } else if count == 0 || errno != EINTR {
                throw failure(operation, segment, file.path)
            }
        }
    }

    /// The error of the call that just failed.
    private static func failure(
        _ operation: LogDeviceError.Operation, _ segment: SegmentNumber?, _ path: String,
        _ reason: String? = nil, number: Int32? = nil
    ) -> LogDeviceError {
        let number = number ?? errno
        let reason = reason ?? String(cString: strerror(number))
        return LogDeviceError(
            operation, segment: segment, errorNumber: number, detail: "\(path): \(reason)")
    }
}
