/// A property that did not hold for an input.
struct FuzzFailure: Error, CustomStringConvertible {
    var description: String

    static func check(_ condition: Bool, _ property: @autoclosure () -> String) throws {
        if !condition { throw FuzzFailure(description: property()) }
    }
}

/// Turns arbitrary bytes into decisions. Reads past the end return zeroes, so every input is valid.
struct FuzzInput {
    private var rest: ArraySlice<UInt8>

    init(_ bytes: [UInt8]) { rest = bytes[...] }

    var isEmpty: Bool { rest.isEmpty }

    mutating func byte() -> UInt8 { rest.popFirst() ?? 0 }

    /// - Parameter bound: 1 to 65,536.
    mutating func number(below bound: Int) -> Int {
        (bound <= 256 ? Int(byte()) : Int(byte()) << 8 | Int(byte())) % bound
    }

    /// Up to `bound - 1` bytes of the input.
    mutating func bytes(below bound: Int) -> [UInt8] {
        let count = number(below: bound)
        defer { rest = rest.dropFirst(count) }
        return Array(rest.prefix(count))
    }

    /// Literal bytes, or a long run of one byte, which reaches size limits from a short input.
    mutating func string(runBelow bound: Int) -> [UInt8] {
        guard byte() % 4 == 0 else { return bytes(below: 24) }
        return Array(repeating: byte(), count: number(below: bound))
    }
}

/// The fuzz targets. `Cluster/run fuzz` drives them with libFuzzer, `FuzzPropertyTests` from seeds.
enum FuzzTarget: CaseIterable {
    case headerBytes, headerModel, connection, traceparent

    func run(_ input: inout FuzzInput) throws {
        switch self {
        case .headerBytes: try HeaderFuzzer.decodeArbitraryBlocks(&input)
        case .headerModel: try HeaderFuzzer.compareWithEncoder(&input)
        case .connection: try ConnectionFuzzer().run(&input)
        case .traceparent: try TraceContextFuzzer.run(&input)
        }
    }
}
