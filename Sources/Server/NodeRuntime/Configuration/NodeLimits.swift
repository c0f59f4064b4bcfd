/// Everything of a node that queues, and how much of it. At a limit requests are refused with
/// `NodeError.overloaded`; nothing is dropped in silence.
package enum NodeLimits {
    /// Requests of clients that wait for a turn of consensus.
    static let consensusMailbox = 65_536
    /// Proposals of this node's clients without an answer yet. So many may wait while nobody knows how long they
    /// will, such as for a leader; otherwise `Backlog` sets the limit.
    static let pendingProposals = 65_536
    /// Bytes of those proposals.
    static let pendingProposalBytes = 256 << 20
    /// Linearizable reads that wait for their index; otherwise as above.
    static let waitingReads = 65_536
    /// Reads and writes that wait for prepared transactions, and for one of them. Further ones fail as locked.
    static let lockWaits = 16_384
    static let waitsForOneTransaction = 2_048
    /// Committed entries of a group that wait for the state machine. At the limit the leader takes
    /// no more proposals: a stalled disk must not let the log run away from the state.
    static let applyBacklogEntries: UInt64 = 10_000
    /// Questions about leases without an answer yet, of clients and of other nodes.
    static let leaseQuestions = 65_536
    /// Batches of reads that wait for a reading thread.
    static let readMailbox = 65_536
    /// Nanoseconds after which a read moves to a scan thread, without its waits for the disk.
    static let scanNanoseconds: UInt64 = 50_000_000
    /// The same while the scan threads are busy, as a fraction of that.
    static let busyScanDivisor: UInt64 = 10
    /// Such reads that wait for a thread.
    static let waitingScans = 1_024
    /// Batches that wait for a prefetch thread. Apply makes the reads of further ones itself.
    static let waitingPrefetches = 256
    /// Feeds that wait for a feed thread.
    static let waitingFeeds = 65_536
    /// Questions for parts of group snapshots, and parts, that wait for their thread. What there is no
    /// room for is asked for again.
    static let snapshotMessages = 256
    /// Messages of other members about digests that wait for their thread. What there is no room for is
    /// asked again.
    static let integrityMessages = 1_024
    /// Answers of storage to consensus are few and never refused.
    static let internalMailbox = 1 << 20
}
