#if LIBFUZZER
    /// libFuzzer's entry point. Compile this folder with `-sanitize=fuzzer -D LIBFUZZER`.
    @_cdecl("LLVMFuzzerTestOneInput")
    public func fuzzOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
        do {
            _ = try FHIRPathFuzzer.run(Array(UnsafeBufferPointer(start: data, count: count)))
        } catch {
            fatalError("\(error)")
        }
        return 0
    }
#endif
