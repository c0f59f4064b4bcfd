import BearerTokens

/// libFuzzer's entry point. Built only by `Cluster/run fuzz --target yaml`.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    precondition(
        fuzzYAML(Array(UnsafeBufferPointer(start: data, count: count))), "A round trip failed")
    _ = try? Issuer.parse(Array(UnsafeBufferPointer(start: data, count: count)))
    return 0
}
