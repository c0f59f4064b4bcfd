import Foundation

/// Where to save the release that an input builds, as a seed.
private let seedPath: String? = ProcessInfo.processInfo.environment["RELEASE_SEED"]

/// libFuzzer's entry point. Built only by `Cluster/run fuzz --target terminology`.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzzOneInput(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let input = Array(UnsafeBufferPointer(start: data, count: count))
    if input.starts(with: "SPINETRM".utf8) {
        _ = fuzzRelease(input)
    } else if let release = fuzzSources(input), let seedPath {
        try? Data(release).write(to: URL(filePath: seedPath))
    }
    return 0
}
