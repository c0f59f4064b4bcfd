/// What a shard may keep in memory, and on disk, so that counts need no walk (`KeyCounts`), and how exactly.
/// No answer depends on these numbers, only how soon it comes: nodes may differ in all of them.
package struct KeyCountLimits: Hashable, Sendable {
    /// A count goes through so many keys before it asks what is known: most have no more.
    package var keysWalked = 256
    /// A count of the past takes back what has changed since. Where that is more it walks.
    package var changesTakenBack = 10_000
    /// What a part has after a walk. A count whose range ends within a part goes through that end of it,
    /// about half a millisecond for each thousand keys.
    package var keysPerPart = 1_024
    /// At the limit parts become twice as large, and half as many. Each takes about 70 bytes and the key
    /// that it begins with: with keys of 30 bytes 0.1 MB for each million of them, and 1.6 MB at the limit.
    package var partsMax = 16_384
    /// Of a row's key in the engine that a part begins with. Where keys are longer no part begins.
    package var rowBytesMax = 1_024
    /// Memory of the newest changes. At the limit the oldest are forgotten: a read that began before them
    /// counts by a walk, and nothing is learned from it.
    package var recentBytesMax = 4 << 20
    /// What is known is kept on disk once in so many bytes that are written, or in `keptEverySeconds`.
    package var keptEveryBytes = 64 << 20
    /// By the entries' clock.
    package var keptEverySeconds: UInt64 = 60
    /// Of what is kept. At the limit it tells of larger parts. A memtable takes each, a table its last.
    package var keptBytesMax = 1 << 20
    /// A start goes through so many changes to bring what was kept to the present. Where there are more it
    /// knows nothing.
    package var changesReadMax = 1_000_000

    package init() {}
}
