import FHIRPath
import Foundation
import Testing

@Suite struct PropertyTests {
    @Test func decimalsAgreeWithScaledIntegers() throws {
        var generator = TestGenerator(state: 2)
        /// A decimal, and its value in millionths.
        func draw() throws -> (ExactDecimal, Int128) {
            let digits = Int64.random(in: -999_999_999...999_999_999, using: &generator)
            let value = digits >> Int.random(in: 0...30, using: &generator)
            let scale = Int.random(in: 0...6, using: &generator)
            let millionths = (scale..<6).reduce(Int128(value)) { total, _ in total * 10 }
            return (try #require(ExactDecimal("\(value)e-\(scale)")), millionths)
        }
        for _ in 0..<1_000 {
            let ((a, x), (b, y)) = (try draw(), try draw())
            #expect(ExactDecimal(a.description)?.description == a.description)
            #expect((a < b) == (x < y))
            #expect(a.subtracting(b) == ExactDecimal("\(x - y)e-6"))
            #expect(a.multiplied(by: b) == ExactDecimal("\(x * y)e-12"))
            guard y != 0 else { continue }
            #expect(a.multiplied(by: b)?.divided(by: b) == a)
            let (quotient, remainder) = try #require(a.quotientAndRemainder(dividingBy: b))
            #expect(quotient == ExactDecimal("\(x / y)"))
            #expect(remainder == ExactDecimal("\(x % y)e-6"))
        }
    }

    @Test func decimalsRoundBeyondTheirDigits() throws {
        let nines = try #require(ExactDecimal(String(repeating: "9", count: 36)))
        #expect(nines.adding(ExactDecimal(1)) == ExactDecimal("1e36"))
        #expect(
            nines.multiplied(by: nines) == ExactDecimal(String(repeating: "9", count: 35) + "8e36"))
        #expect(ExactDecimal("1e900")?.adding(nines) == ExactDecimal("1e900"))
        #expect(ExactDecimal("1e1000")?.raised(to: 2) == nil)
        #expect(ExactDecimal("1e99999999999999999999") == nil)
    }

    @Test func transcendentalsAgreeWithTheCLibrary() {
        var generator = TestGenerator(state: 3)
        for _ in 0..<200 {
            let x = Double(Int.random(in: 1...600_000, using: &generator)) / 1_000
            for (name, expected) in [("exp", exp(x)), ("ln", log(x))] {
                let actual = Double(outcome("\(x).\(name)()")) ?? .nan
                #expect(abs(actual - expected) <= abs(expected) * 1e-14, "\(name) \(x)")
            }
        }
    }

    @Test func fuzzTargetsHoldOnSeededInput() throws {
        var generator = TestGenerator(state: 4)
        var evaluated = 0
        for round in 0..<4_000 {
            let bytes = (0..<48).map { _ in UInt8.random(in: 0...255, using: &generator) }
            if try FHIRPathFuzzer.run([UInt8(round % 4)] + bytes) { evaluated += 1 }
        }
        #expect(evaluated > 300, "the generated expressions must reach the evaluator")
    }
}
