import NIOCore
import Primitives
import StoreAPI
import Testing

@Suite struct CallerAddressTests {
    @Test func anIPv4AddressIsWrittenAsTheSystemWritesIt() throws {
        var chance = SeededGenerator(seed: 1)
        let (bytes, ports): ([UInt8], [Int]) = (
            [0, 9, 10, 99, 100, 207, 255], [0, 9, 10, 443, 1_000, 10_000, 65_535]
        )
        for _ in 0..<500 {
            let host: [UInt8] = (0..<4).map { _ in bytes.randomElement(using: &chance) ?? 0 }
            let port: Int = ports.randomElement(using: &chance) ?? 0
            let peer = try SocketAddress(packedIPAddress: ByteBuffer(bytes: host), port: port)
            #expect(Caller(peer: peer).address == "\(peer.ipAddress ?? ""):\(port)")
        }
    }
}
