/// Decides from samples, two a second, whether this member's disk is much slower than its peers'
/// (docs/operations/health.md, "Slow disks"). Times are in milliseconds.
package struct SlowDiskDetector: Sendable {
    /// What the disk has done since the previous sample.
    package struct Sample: Sendable {
        /// The mean time of the syncs that have completed; nil if there were none.
        package var completed: Int?
        /// Identifies the operation in flight; nil if there is none.
        package var inFlight: Int?

        package init(completed: Int? = nil, inFlight: Int? = nil) {
            self.completed = completed
            self.inFlight = inFlight
        }
    }

    /// Another member.
    package struct Peer: Sendable {
        package var isVoter: Bool
        var latency: Int?

        /// - Parameter latency: as it reports; nil if it reports none or is unreachable.
        package init(isVoter: Bool, latency: Int?, sickness: Sickness? = nil) {
            self.isVoter = isVoter
            // Such a member cannot stand in for this one, however fast its disk is.
            self.latency = sickness == .full || sickness == .looping ? nil : latency
        }
    }

    /// A faster disk is never slow, whatever its peers do. A busy host delays a thread by less.
    package static let latencyMin = 200
    /// How many times slower than its peers a slow disk is. Both limits are halved until it has recovered.
    package static let factor = 8
    package static let samplesToSlow = 8
    /// It doubles with each relapse, so that a disk that is slow in bursts does not come and go.
    package static let samplesToRecover = 10...120
    /// A disk that is slow again within so many samples of its recovery has relapsed.
    private static let relapseSamples = 240
    private static let sampleInterval = 500
    /// Samples without disk activity after which a measurement is void: it could date from before a fault that all share.
    private static let samplesToExpire = 4
    package static let samplesBetweenIdleTests = 10

    private var operation: Int?
    /// Whole sample intervals that `operation` has lasted. A pause of the process adds none.
    private var waited = 0
    private var lastCompleted: Int?
    private var idleSamples = 0
    /// Samples that speak against the present verdict.
    private var evidence = 0
    private var evidenceToRecover = Self.samplesToRecover.lowerBound
    private var samplesSinceRecovery = Self.relapseSamples
    private var hasSuspectPeer = false
    /// Of one sync; nil if the disk has been idle.
    package private(set) var latency: Int?
    /// The latency with which `latency` was last compared.
    package private(set) var baseline: Int?
    package private(set) var isSlow = false

    package init() {}

    /// Whether the member should sync a test file now, to measure a disk that the log leaves idle.
    package var wantsTestSync: Bool {
        guard operation == nil else { return false }
        if isSlow || latency ?? 0 >= Self.latencyMin { return true }
        return idleSamples > 0
            && (hasSuspectPeer || idleSamples.isMultiple(of: Self.samplesBetweenIdleTests))
    }

    /// - Parameters:
    ///   - peers: every other member.
    ///   - voters: of the cluster, with this member if it is one.
    package mutating func observe(_ sample: Sample, peers: [Peer], voters: Int) {
        measure(sample)
        baseline = Self.baseline(peers, voters: voters)
        hasSuspectPeer = peers.contains { 2 * ($0.latency ?? 0) >= Self.latencyMin }
        var exceeds = false
        if let latency, let baseline {
            exceeds = (isSlow ? 2 : 1) * latency >= max(Self.latencyMin, Self.factor * baseline)
        }
        if exceeds == isSlow {
            evidence = isSlow ? 0 : max(0, evidence - 2)
        } else if isSlow || idleSamples == 0 {
            evidence += 1
        }
        samplesSinceRecovery = isSlow ? 0 : samplesSinceRecovery + 1
        guard evidence >= (isSlow ? evidenceToRecover : Self.samplesToSlow) else { return }
        (isSlow, evidence) = (!isSlow, 0)
        guard isSlow else { return }
        evidenceToRecover =
            samplesSinceRecovery < Self.relapseSamples
            ? min(2 * evidenceToRecover, Self.samplesToRecover.upperBound)
            : Self.samplesToRecover.lowerBound
    }

    private mutating func measure(_ sample: Sample) {
        waited = sample.inFlight != nil && sample.inFlight == operation ? waited + 1 : 0
        operation = sample.inFlight
        idleSamples = sample.completed == nil && operation == nil ? idleSamples + 1 : 0
        if idleSamples >= Self.samplesToExpire { lastCompleted = nil }
        lastCompleted = sample.completed ?? lastCompleted
        latency = waited > 0 ? max(waited * Self.sampleInterval, lastCompleted ?? 0) : lastCompleted
    }

    /// The latency at which the other voters could commit, or the other members' median if that is higher. So the
    /// fastest majority of the voters is never slow.
    ///
    /// - Returns: nil if too few voters report one.
    private static func baseline(_ peers: [Peer], voters: Int) -> Int? {
        let ofVoters = peers.filter(\.isVoter).compactMap(\.latency).sorted()
        guard ofVoters.count > voters / 2 else { return nil }
        let all = peers.compactMap(\.latency).sorted()
        return max(ofVoters[voters / 2], all[all.count / 2])
    }
}
