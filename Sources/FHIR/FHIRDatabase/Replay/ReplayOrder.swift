import Primitives

/// Sorts transactions into waves. Those of one wave are independent, so they may run concurrently.
package enum ReplayOrder {
    package struct Footprint: Sendable {
        var written: [Bytes]
        var read: [Bytes]

        package init(written: [Bytes], read: [Bytes] = []) {
            (self.written, self.read) = (written, read)
        }
    }

    /// Two transactions keep their order if one writes a name that the other reads or writes.
    static func waves(_ footprints: [Footprint]) -> [[Int]] {
        var waves: [[Int]] = []
        // The first wave in which each name may be read, and written.
        var (readable, writable) = ([Bytes: Int](), [Bytes: Int]())
        for (index, footprint) in footprints.enumerated() {
            let earliest: [Int] =
                footprint.read.compactMap { readable[$0] }
                + footprint.written.compactMap { writable[$0] }
            let wave = earliest.max() ?? 0
            for name in footprint.read { writable[name] = max(writable[name] ?? 0, wave + 1) }
            for name in footprint.written {
                (readable[name], writable[name]) = (wave + 1, wave + 1)
            }
            if wave == waves.count { waves.append([]) }
            waves[wave].append(index)
        }
        return waves
    }
}
