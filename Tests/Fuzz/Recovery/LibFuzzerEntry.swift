/// libFuzzer's entry point. Built only by `Cluster/run fuzz --target recovery`.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    precondition(
        fuzzRecovery(Array(UnsafeBufferPointer(start: data, count: count))), "A round trip failed")
    return 0
}
