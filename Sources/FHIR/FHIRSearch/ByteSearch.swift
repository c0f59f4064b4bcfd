import Primitives

extension ArraySlice<UInt8> {
    /// The standard library's `contains` for a subsequence is not specialised, and takes microseconds for one word.
    ///
    /// - Parameter run: not empty.
    package func contains(run: Bytes) -> Bool {
        guard count >= run.count else { return false }
        let first = run[0]
        return (startIndex...(endIndex - run.count)).contains { start in
            self[start] == first && run.indices.allSatisfy { self[start + $0] == run[$0] }
        }
    }
}
