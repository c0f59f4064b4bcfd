/// libFuzzer's entry point. Built only by `Cluster/run fuzz --target requests`.
///
/// The first byte selects the target, in the order of `SEEDS` in Tests/Fuzz/fuzz_requests.py.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let input = UnsafeBufferPointer(start: data, count: count)
    let bytes = Array(input.dropFirst())
    do {
        _ =
            try (input.first ?? 0) % 2 == 0
            ? RequestFuzzer.digests(bytes) : RequestFuzzer.options(bytes)
    } catch {
        fatalError("\(error)")
    }
    return 0
}
