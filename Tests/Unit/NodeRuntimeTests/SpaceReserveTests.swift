import Foundation
import Glibc
import Primitives
import ReplicatedLog
import Testing

@testable import NodeRuntime

@Suite struct SpaceReserveTests {
    private static let mebibyte: UInt64 = 1 << 20

    @Test func itTakesTheSpaceThatItStandsFor() throws {
        try withTemporaryDirectory { path in
            let reserve = SpaceReserve(directory: path)
            #expect(reserve.bytes == 0 && !reserve.release(1))
            #expect(reserve.resize(to: 3 * Self.mebibyte) == .done)
            var status = stat()
            #expect(stat("\(path)/reserve", &status) == 0)
            #expect(Int64(status.st_blocks) * 512 >= Int64(3 * Self.mebibyte))
            #expect(reserve.disk?.held == 3 * Self.mebibyte)
            #expect(reserve.resize(to: 2 * Self.mebibyte) == .done)
            #expect(reserve.bytes == 2 * Self.mebibyte)
            #expect(reserve.resize(to: 0) == .done)
            let left = try? FileManager.default.contentsOfDirectory(atPath: path)
            #expect(left == [])
        }
    }

    @Test func itGoesStepByStep() throws {
        try withTemporaryDirectory { path in
            let reserve = SpaceReserve(directory: path)
            #expect(reserve.resize(to: 8 * Self.mebibyte) == .done)
            #expect(reserve.release(10) && reserve.bytes == 7 * Self.mebibyte)
            #expect(reserve.release(2 << 20) && reserve.bytes == 5 * Self.mebibyte)
            #expect(reserve.release(100 << 20, keeping: 4 * Self.mebibyte))
            #expect(reserve.bytes == 4 * Self.mebibyte)
            #expect(!reserve.release(1, keeping: 4 * Self.mebibyte))
            #expect(reserve.release(100 << 20) && reserve.bytes == 0)
            #expect(!reserve.release(1))
        }
    }

    /// As a program leaves it that copies files without what is empty in them.
    @Test func aCopyWithoutBlocksIsNoReserve() throws {
        try withTemporaryDirectory { path in
            #expect(FileManager.default.createFile(atPath: "\(path)/reserve", contents: Data()))
            #expect(truncate("\(path)/reserve", 4 << 20) == 0)
            let reserve = SpaceReserve(directory: path)
            #expect(reserve.bytes == 0 && !reserve.release(1))
            #expect(reserve.resize(to: 2 * Self.mebibyte) == .done)
            #expect(reserve.bytes == 2 * Self.mebibyte)
        }
    }

    // A full disk.

    /// Runs `body` with the path of a file system of 16 MiB, filled to the last byte beside a reserve.
    private func withFullDisk(reserve bytes: UInt64, _ body: (String) throws -> Void) throws {
        try withTemporaryDirectory { path in
            try #require(SmallDisk.attach(path))
            defer { SmallDisk.detach(path) }
            #expect(SpaceReserve(directory: path).resize(to: bytes) == .done)
            try SmallDisk.fill(path)
            #expect(SpaceReserve(directory: path).disk == DiskSpace(free: 0, held: bytes))
            try body(path)
        }
    }

    @Test(.enabled(if: SmallDisk.isPossible, "needs the right to mount a small tmpfs"))
    func theLogGoesOnUntilTheReserveIsUsedUp() throws {
        try withFullDisk(reserve: 4 * Self.mebibyte) { path in
            let reserve = SpaceReserve(directory: path)
            let device = try FileLogDevice(directory: path + "/log", reserve: reserve)
            let header = Bytes(repeating: 7, count: 4096)
            func create(_ number: UInt64) throws {
                try header.withUnsafeBytes {
                    try device.create(SegmentNumber(number), bytes: 1 << 20, header: $0)
                }
            }
            for number in 1...4 as ClosedRange<UInt64> { try create(number) }
            #expect(reserve.bytes == 0)
            let error = try #require(throws: LogDeviceError.self) { try create(5) }
            #expect(error.errorNumber == ENOSPC)
            #expect(error.detail.contains("--disk-reserve-bytes"))
            #expect(try device.listSegments().map(\.number.rawValue) == [1, 2, 3, 4])
            // The failure has left nothing that is in the way once there is room.
            try device.remove(SegmentNumber(1))
            try create(5)
        }
    }

    @Test(.enabled(if: SmallDisk.isPossible, "needs the right to mount a small tmpfs"))
    func aNodeKnowsItselfOnAFullDisk() throws {
        func open(_ path: String) throws -> UInt64 {
            try DataDirectory.open(path: path, cluster: ClusterID(1), node: NodeID(2))
                .identity.incarnation
        }
        try withTemporaryDirectory { path in
            try #require(SmallDisk.attach(path))
            defer { SmallDisk.detach(path) }
            #expect(try open(path) == 1)
            let reserve = SpaceReserve(directory: path)
            #expect(reserve.resize(to: 2 * Self.mebibyte) == .done)
            try SmallDisk.fill(path)
            #expect(try open(path) == 2)
            #expect(reserve.bytes == Self.mebibyte)
            #expect(reserve.resize(to: 4 * Self.mebibyte) == .noSpace)
            #expect(reserve.bytes == Self.mebibyte)
            #expect(reserve.resize(to: 0) == .done)
            try SmallDisk.fill(path)
            #expect(throws: ConfigurationError.self) { try open(path) }
        }
    }
}

/// A file system in memory that is soon full. It needs the right to mount.
private enum SmallDisk {
    static let isPossible =
        (try? withTemporaryDirectory { path in
            let isThere = attach(path)
            if isThere { detach(path) }
            return isThere
        }) ?? false

    static func attach(_ path: String) -> Bool {
        "size=\(16 << 20)".withCString { mount("tmpfs", path, "tmpfs", 0, $0) == 0 }
    }

    static func detach(_ path: String) { _ = umount2(path, Int32(MNT_DETACH)) }

    /// As another program would, that takes all it gets.
    static func fill(_ path: String) throws {
        let file = open("\(path)/ballast", O_WRONLY | O_CREAT | O_APPEND, 0o600)
        try #require(file >= 0)
        defer { _ = close(file) }
        let block = Bytes(repeating: 1, count: 4096)
        while write(file, block, block.count) > 0 {}
        #expect(errno == ENOSPC)
    }
}
