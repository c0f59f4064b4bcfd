import NIOCore

extension ByteBuffer {
    /// Whether the storage is more than twice as large as the readable bytes. A slice keeps all of
    /// its parent's storage alive, and so does a buffer that has been read from.
    var isSparse: Bool { storageCapacity > 2 * readableBytes + 64 }

    /// The readable bytes, copied if they keep much more memory alive.
    func compacted() -> ByteBuffer {
        guard isSparse else { return self }
        var copy = ByteBufferAllocator().buffer(capacity: readableBytes)
        copy.writeImmutableBuffer(self)
        return copy
    }
}
