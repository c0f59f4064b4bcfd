import NIOCore
import Testing

@testable import RPC

@Suite struct ByteQueueTests {
    @Test func theRestOfABufferDoesNotHoldItsMemory() {
        var queue = ByteQueue()
        let bytes = (0..<100_000).map { UInt8(truncatingIfNeeded: $0) }
        queue.append(ByteBuffer(bytes: bytes))
        var taken: [UInt8] = []
        for count in [60_000, 39_000, 990] {
            taken += Array(buffer: queue.take(count))
            let rest = queue.first ?? ByteBuffer()
            #expect(rest.readableBytes == bytes.count - taken.count)
            #expect(rest.storageCapacity <= 8 * rest.readableBytes)
        }
        taken += Array(buffer: queue.take(10))
        #expect(taken == bytes)
        #expect(queue.isEmpty)
    }
}
