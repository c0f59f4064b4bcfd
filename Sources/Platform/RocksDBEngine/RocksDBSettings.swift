/// How a RocksDB instance is opened. What is not here is fixed, with its reason, in the shim.
package struct RocksDBSettings: Hashable, Sendable {
    package enum Compression: Hashable, Sendable {
        case none
        case lz4
        case zstd
    }

    /// Make an empty store where there is none. Without it, a directory that holds no store is
    /// `StorageError.corruption`: for an owner that knows that there was one.
    package var createIfMissing = true

    /// Bytes of memory for memtables and for uncompressed blocks, indexes and filters together, with what
    /// the allocator loses between them. At the limit the least recently used blocks are dropped and read again.
    package var cacheBytes = 768 << 20

    /// Read table files past the kernel's page cache, so that `cacheBytes` is all that is cached: for a
    /// machine that others share. Not every file system can; opening then throws `.incompatible`.
    package var directReads = false

    /// Bytes of one memtable, where all of them are half of `cacheBytes` at most. A full one is written to a
    /// table in the background. Memtables are what a crash loses and the log replays.
    package var memtableBytes = 64 << 20

    /// Memtables in memory. At the limit commits wait until one is written.
    package var memtableCount = 3

    /// Compression of level 0 and the next two, which are rewritten often. A store of up to some 2 GB has no more.
    package var compression = Compression.lz4

    /// Compression of the levels below them, which hold nearly all of a large store.
    package var deepCompression = Compression.zstd

    /// Bits per key of each table's Bloom filter over whole keys. Ten let one lookup in a hundred
    /// read a block for nothing. Zero: no filter.
    package var bloomBitsPerKey = 10.0

    /// Uncompressed bytes of a block, the unit of checksums and of reads.
    package var blockBytes = 16 << 10

    /// Bytes of a partition of a table's index or filter: a lookup reads one partition, not the whole. Nil writes
    /// each as one block, for tests of the migration.
    package var partitionBytes: Int? = 8 << 10

    /// Version of the table files, RocksDB's `format_version`: 5 is the newest that 7.8 writes.
    package var tableFormatVersion: UInt32 = 5

    /// Files of level 0 that start a compaction. Commits are slowed at 32 files more than this and
    /// stopped at 48 more, not counting the files of a large ingestion. An ingestion waits at 15 more.
    package var level0CompactionTrigger = 4

    /// A table with `deletionTrigger` deletions among any `deletionWindow` entries that follow each
    /// other is merged into the next level as soon as nothing else is due, and so on to the last,
    /// where deletions end.
    package var deletionWindow = 1024
    package var deletionTrigger = 512
    /// Deletions among all entries of a table that do the same: a few large records are soon deleted, and
    /// take as much space as many small ones.
    package var deletionShare = 0.5
    /// First bytes, below 64, of keys that ordinary writes delete, and that take little space. Their deletions wait in
    /// level 0 until that is merged for another reason.
    package var routineDeletionPrefixes: Set<UInt8> = []

    /// Threads for flushes and compactions together.
    package var backgroundJobs = 2

    /// Bytes of the first table files that a replacement is gathered in (`RocksDBReplacement`). Later
    /// ones grow to eight times this.
    package var replacementFileBytes = 128 << 20

    /// Table files held open. Nil: all, each of them opened and checked at the start.
    package var openFilesMax: Int?

    package init() {}
}
