import Synchronization

/// Why a release cannot be built or opened.
package struct ReleaseError: Error, Equatable, Sendable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// SNOMED CT and dm+d in one immutable file, which is read in place
/// (docs/formats/terminology-release.md).
package final class Release: Sendable {
    static let magic: [UInt8] = Array("SPINETRM".utf8)
    package static let formatVersion: Int = 1

    package let snomed: Edition?
    package let dmd: Edition?
    package let byteCount: Int
    /// What a user of the release has computed from it. It may hold the editions, but not the release.
    package let derived = Mutex<(any AnyObject & Sendable)?>(nil)

    /// Checks the checksum and the structure, which reads every byte once.
    ///
    /// - Parameter owner: keeps `bytes` valid and unchanged for as long as it lives.
    package init(bytes: UnsafeRawBufferPointer, owner: any AnyObject & Sendable)
        throws(ReleaseError)
    {
        var reader: ColumnReader = try ColumnReader(file: bytes)
        let present: Column = try reader.column(count: 2)
        snomed = present[0] == 0 ? nil : try Edition(.snomed, from: &reader, owner: owner)
        dmd = present[1] == 0 ? nil : try Edition(.dmd, from: &reader, owner: owner)
        try reader.require(reader.isAtEnd, "bytes follow the last column")
        byteCount = bytes.count
    }

    /// Opens a copy of the bytes.
    package convenience init(bytes: [UInt8]) throws(ReleaseError) {
        let copy = Copy(bytes)
        try self.init(bytes: UnsafeRawBufferPointer(copy.bytes), owner: copy)
    }

    package var editions: [Edition] { [snomed, dmd].compactMap { $0 } }

    /// Returns the edition of the code system with this URI.
    package func edition(system: String) -> Edition? {
        Edition.System(rawValue: system).flatMap { $0 == .snomed ? snomed : dmd }
    }

    private final class Copy: Sendable {
        /// Only the initializer writes to this memory.
        nonisolated(unsafe) let bytes: UnsafeMutableRawBufferPointer

        init(_ source: [UInt8]) {
            bytes = .allocate(byteCount: source.count, alignment: 8)
            source.withUnsafeBytes { [bytes] in bytes.copyMemory(from: $0) }
        }

        deinit { bytes.deallocate() }
    }
}
