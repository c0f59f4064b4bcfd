import Primitives
import Testing

@testable import RecordStore

@Suite struct OrderedBytesTests {
    @Test func escapesEachZeroAndReadsItBack() {
        var random = SeededGenerator(seed: 1)
        for _ in 0..<500 {
            let string: Bytes = (0..<random.next() % 8).map { _ in
                [0, 0, 1, 0xFF][Int(random.next() % 4)]
            }
            let escaped: Bytes = string.flatMap { byte -> Bytes in byte == 0 ? [0, 0xFF] : [byte] }
            var (key, offset): (Bytes, Int) = ([7], 1)
            OrderedBytes.append(string, to: &key)
            let expected: Bytes = [7] + escaped + [0, 1]
            #expect(key == expected)
            #expect(OrderedBytes.read(key, at: &offset) == string)
        }
    }
}
