import JSON
import Testing

@Test func valueMarksAreCountedAtEveryOffset() {
    var generator = SplitMix(state: 1)
    let marks = Array(",[{<".utf8)
    for length in 0..<600 {
        let bytes: [UInt8] = (0..<length % 40).map { _ in
            let number = generator.next()
            return number % 4 == 0 ? marks[Int(number >> 8 & 3)] : UInt8(number >> 8 & 0xFF)
        }
        let expected: Int = bytes.count(where: marks.contains)
        #expect(bytes.withUnsafeBytes { $0.valueMarkCount } == expected, "\(bytes)")
    }
}
