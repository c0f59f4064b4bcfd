/// libFuzzer's entry point. The first byte selects the target. Built only by `Cluster/run fuzz`.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    var input = FuzzInput(Array(UnsafeBufferPointer(start: data, count: count)))
    let target = FuzzTarget.allCases[input.number(below: FuzzTarget.allCases.count)]
    do {
        try target.run(&input)
    } catch {
        fatalError("\(target): \(error)")
    }
    return 0
}
