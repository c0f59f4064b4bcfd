import Primitives
import RecordModel

/// Tells an overwrite that destroys a value from an update, which keeps much of it.
enum Overwrite {
    private static let sampleBytes = 512
    private static let runBytes = 4
    private static let hashBits: UInt32 = 14
    private static let busyMicroseconds: UInt64 = 3_600_000_000

    /// Whether less than a quarter of the old value's runs of four bytes are in the new one.
    static func destroys(_ old: Record, with new: Record) -> Bool {
        // Counters and states are replaced whole, again and again.
        let isBusy =
            old.version > 2
            && new.timestamp.microseconds < old.timestamp.microseconds + busyMicroseconds
        guard !isBusy, !old.value.isEmpty, old.value != new.value else { return false }
        let width = min(runBytes, old.value.count)
        var isPresent = [Bool](repeating: false, count: 1 << Int(hashBits))
        forEachRun(in: new.value.prefix(4 * sampleBytes), width) { isPresent[$0] = true }
        var (runs, kept) = (0, 0)
        forEachRun(in: old.value.prefix(sampleBytes), width) {
            runs += 1
            if isPresent[$0] { kept += 1 }
        }
        return 4 * kept < runs
    }

    /// - Parameter body: receives the run's hash.
    private static func forEachRun(in bytes: ArraySlice<UInt8>, _ width: Int, _ body: (Int) -> Void)
    {
        var run: UInt32 = 0
        for (offset, byte) in bytes.enumerated() {
            run = (run << 8 | UInt32(byte)) & (UInt32.max >> (32 - 8 * width))
            if offset + 1 >= width { body(Int((run &* 0x9E37_79B1) >> (32 - hashBits))) }
        }
    }
}
