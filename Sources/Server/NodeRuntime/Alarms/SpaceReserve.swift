import Glibc

/// Space that no other program can take: the file `reserve`, whose blocks are allocated and hold nothing.
/// Who finds the disk full lets go of a part of it and tries again.
///
/// What the file system says of the file is all there is to know, so whoever knows the directory can use the
/// reserve, from the first moment of a start. Calls block; they may come from any thread.
struct SpaceReserve: Hashable, Sendable {
    static let fileName = "reserve"

    /// Bytes that are let go of at a time, unless more are needed: what is left of them is anybody's.
    static let releaseBytes: UInt64 = 1 << 20

    enum Growth: Hashable, Sendable {
        case done
        /// The disk, or a quota, has no room for it: it is as long as it was.
        case noSpace
        /// The file system does not hold space for a file; the error number, or 0 where it only says that it
        /// does. There is no reserve.
        case impossible(Int32)
    }

    let directory: String
    private var path: String { "\(directory)/\(Self.fileName)" }

    /// Whether a call has failed because the disk, or the user's quota of it, is full.
    static func isLack(_ errorNumber: Int32) -> Bool {
        errorNumber == ENOSPC || errorNumber == EDQUOT
    }

    /// nil: the file system does not say.
    var disk: DiskSpace? {
        var status = statvfs()
        guard statvfs(directory, &status) == 0 else { return nil }
        // What users without privileges may take.
        return DiskSpace(free: UInt64(status.f_bavail) * UInt64(status.f_frsize), held: bytes)
    }

    /// That are allocated. A copy of the file may have none.
    var bytes: UInt64 {
        var status = stat()
        return stat(path, &status) == 0 ? Self.allocated(status) : 0
    }

    /// Lets go of some of it.
    ///
    /// - Parameters:
    ///   - bytes: that are needed.
    ///   - kept: that stay for others.
    /// - Returns: whether there is more room than before. Another program may have been faster.
    func release(_ bytes: Int, keeping kept: UInt64 = 0) -> Bool {
        let file = open(path, O_RDWR | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { _ = close(file) }
        guard Self.lock(file) else { return false }
        let held = Self.allocated(file)
        guard held > kept else { return false }
        let released = min(held - kept, max(UInt64(bytes), Self.releaseBytes))
        guard ftruncate(file, off_t(held - released)) == 0 else { return false }
        // Some file systems give blocks away only once it is durable that they are free.
        _ = fsync(file)
        return true
    }

    /// Makes it so long, or shorter; without a file at 0.
    func resize(to bytes: UInt64) -> Growth {
        if bytes == 0 {
            _ = unlink(path)
            return .done
        }
        let file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { return .failed(errno) }
        defer { _ = close(file) }
        guard Self.lock(file) else { return .failed(errno) }
        let held = Self.allocated(file)
        if held >= bytes { return ftruncate(file, off_t(bytes)) == 0 ? .done : .failed(errno) }
        var outcome: Int32
        repeat { outcome = posix_fallocate(file, 0, off_t(bytes)) } while outcome == EINTR
        // The C library writes zeroes where the file system cannot allocate: it may find no place for them yet.
        if outcome == 0, fsync(file) != 0 { outcome = errno }
        if outcome == 0, Self.allocated(file) >= bytes { return .done }
        let growth = Growth.failed(outcome)
        _ = growth == .noSpace ? ftruncate(file, off_t(held)) : unlink(path)
        return growth
    }

    /// Waits for others of this process, which have opened the file for themselves.
    private static func lock(_ file: Int32) -> Bool {
        while flock(file, LOCK_EX) != 0 {
            guard errno == EINTR else { return false }
        }
        return true
    }

    private static func allocated(_ file: Int32) -> UInt64 {
        var status = stat()
        return fstat(file, &status) == 0 ? allocated(status) : 0
    }

    /// POSIX counts blocks of 512 bytes.
    private static func allocated(_ status: stat) -> UInt64 {
        UInt64(min(Int64(status.st_size), Int64(status.st_blocks) * 512))
    }
}

extension SpaceReserve.Growth {
    fileprivate static func failed(_ errorNumber: Int32) -> Self {
        SpaceReserve.isLack(errorNumber) ? .noSpace : .impossible(errorNumber)
    }
}
