import CJemalloc

/// The daemon's `malloc` is jemalloc's: one that gives back what it frees
/// (docs/decisions/0013-jemalloc.md).
enum Allocator {
    /// Lets threads of its own return what has not been used for ten seconds, so that a member at rest gives
    /// back what a load took (jemalloc(3), `background_thread`).
    ///
    /// - Returns: whether it does so. Without them memory is returned as calls come in.
    static func returnMemoryAtRest() -> Bool {
        var isWanted = true
        return mallctl("background_thread", nil, nil, &isWanted, MemoryLayout<Bool>.size) == 0
    }
}
