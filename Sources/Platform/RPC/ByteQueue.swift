import NIOCore

/// Buffers in order, taken whole or in parts. Costs nothing while it is empty: nearly every call has
/// two that stay so.
struct ByteQueue {
    /// How much more memory than bytes what is left of a buffer may hold.
    private static let memoryFactorMax = 8

    private var buffers: [ByteBuffer] = []
    private var head = 0

    var isEmpty: Bool { head == buffers.count }
    var first: ByteBuffer? { isEmpty ? nil : buffers[head] }

    mutating func append(_ bytes: ByteBuffer) { buffers.append(bytes) }

    /// - Precondition: not empty.
    mutating func removeFirst() -> ByteBuffer {
        let first = buffers[head]
        buffers[head] = ByteBuffer()
        head += 1
        if head == buffers.count {
            buffers = []
            head = 0
        } else if head >= 64, head * 2 >= buffers.count {
            buffers.removeFirst(head)
            head = 0
        }
        return first
    }

    /// The first bytes of the first buffer, which must have as many.
    mutating func take(_ count: Int) -> ByteBuffer {
        if buffers[head].readableBytes == count { return removeFirst() }
        let part = buffers[head].readSlice(length: count)!
        // The rest holds all the memory there was: a client that reads nearly everything would keep it for ever.
        let left = buffers[head].readableBytes
        if buffers[head].storageCapacity > Self.memoryFactorMax * left {
            var rest = ByteBufferAllocator().buffer(capacity: left)
            rest.writeImmutableBuffer(buffers[head])
            buffers[head] = rest
        }
        return part
    }
}
