import Foundation
import Primitives
import RecoveryRepository

/// An `ExternalSorter` that several threads fill at once. Equal keys come in any order.
final class SharedSorter: @unchecked Sendable {
    typealias Entry = (key: Bytes, value: Bytes)

    /// Each lock guards its sorter.
    private let lanes: [(lock: NSLock, sorter: ExternalSorter)]

    /// - Parameter memoryBytes: of all lanes together.
    init(scratch: String, lanes count: Int = 1, memoryBytes: Int = 16 << 20) {
        lanes = (0..<count).map { _ in
            (
                NSLock(),
                ExternalSorter(scratch: scratch, memoryBytes: min(memoryBytes / count, 32 << 20))
            )
        }
    }

    func add(_ entries: [Entry]) throws {
        guard !entries.isEmpty else { return }
        let free = lanes.first { $0.lock.try() }
        let (lock, sorter) = free ?? lanes[Int.random(in: lanes.indices)]
        if free == nil { lock.lock() }
        defer { lock.unlock() }
        for (key, value) in entries { try sorter.add(key: key[...], value: value[...]) }
    }

    /// Only after the last `add`.
    func cursor() throws -> ExternalSorter.Cursor {
        try ExternalSorter.cursor(merging: lanes.map(\.sorter))
    }
}
