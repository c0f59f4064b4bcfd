import NIOCore

/// Decides when a connection that a peer dialled clears `TCP_QUICKACK`.
///
/// Nothing is written on such a connection, so Linux sends a bare ACK for every frame that is read. With the option
/// cleared it acknowledges every second frame, until a delayed ACK times out and sets the option again (tcp(7)).
/// Peers disable Nagle's algorithm, so no frame waits for an ACK.
struct DelayedAcknowledgements {
    /// The C library's module does not name `TCP_QUICKACK`.
    static let tcpQuickAck = ChannelOptions.Types.SocketOption(
        level: .tcp, name: .init(rawValue: 12))
    /// A pause after which a delayed ACK may have timed out. Linux waits about 40 ms.
    private static let pauseNanoseconds: UInt64 = 30_000_000

    private var lastBatchAt: UInt64 = 0
    private var isCleared = false

    /// - Parameter now: nanoseconds of CLOCK_MONOTONIC.
    /// - Returns: whether to clear the option. A connection with only occasional batches never does.
    mutating func receivedBatch(at now: UInt64) -> Bool {
        let isFrequent: Bool = now < lastBatchAt + Self.pauseNanoseconds
        let clears: Bool = isFrequent && !isCleared
        (lastBatchAt, isCleared) = (now, isFrequent)
        return clears
    }
}
