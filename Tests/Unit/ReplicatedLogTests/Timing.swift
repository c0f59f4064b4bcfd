import Foundation

/// Prints a duration that depends on the machine's speed. It never fails a test: `Cluster/run bench timing` reads it
/// from the file that `SPINE_TIMINGS` names, and enforces the limit.
func reportTiming(_ name: String, _ elapsed: Duration, below limit: Duration) throws {
    print("timing  \(name): \(elapsed) (limit < \(limit))")
    guard let path = ProcessInfo.processInfo.environment["SPINE_TIMINGS"] else { return }
    let figure: [String: Any] = [
        "name": "\(name), s", "measured": elapsed / .seconds(1), "comparison": "<",
        "limit": limit / .seconds(1), "met": elapsed < limit,
    ]
    let line = try JSONSerialization.data(withJSONObject: figure) + Data("\n".utf8)
    let file = FileHandle(
        fileDescriptor: open(path, O_WRONLY | O_CREAT | O_APPEND, 0o600), closeOnDealloc: true)
    try file.write(contentsOf: line)
}
