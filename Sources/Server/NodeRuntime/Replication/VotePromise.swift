import Consensus
import Logging
import Threading

/// What leaders' leases may count on of this member's votes, since an earlier start has told them so:
/// `DATA-DIR/promise`.
enum VotePromise {
    private static let fileName = "promise"

    /// - Parameter path: the node's data directory.
    /// - Returns: as `RaftSettings.promiseNanoseconds`.
    static func read(in path: String) throws(ConfigurationError) -> UInt64 {
        guard let text = try DataDirectory.readFile("\(path)/\(fileName)") else { return 0 }
        let words = text.split(whereSeparator: \.isWhitespace)
        guard words.count > 3, let nanoseconds = UInt64(words[3]) else { throw damaged(path) }
        guard text == DataDirectory.sealed(body(nanoseconds)) else { throw damaged(path) }
        return nanoseconds
    }

    /// Durable when it returns, but for 0: a file that comes back only makes a start wait.
    static func write(_ nanoseconds: UInt64, in path: String) throws(ConfigurationError) {
        guard nanoseconds > 0 else { return try DataDirectory.remove(fileName, in: path) }
        try DataDirectory.replace(fileName, in: path, with: body(nanoseconds))
    }

    private static func body(_ nanoseconds: UInt64) -> String {
        "version 1\nnanoseconds \(nanoseconds)\n"
    }

    /// One bad sector must not cost a member: no promise outlasts the longest election timeout, 50 s.
    private static func damaged(_ path: String) -> ConfigurationError {
        ConfigurationError(
            "--data-dir \(path): the file promise is damaged; remove it once this node has "
                + "been down for a minute, and check the disk")
    }
}
