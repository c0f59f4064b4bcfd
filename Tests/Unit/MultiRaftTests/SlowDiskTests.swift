import MultiRaft
import Testing

/// Voters whose detectors hear each other's latencies a second late. Times are in milliseconds.
private struct Disks {
    private struct Disk {
        var detector = SlowDiskDetector()
        var sync: (number: Int, began: Int)?
        var reports: [Int?] = [nil, nil]
    }

    private var disks: [Disk]
    private var now = 0
    /// The members whose log is always being written.
    var busy: Set<Int>
    private(set) var changes = 0
    private(set) var testSyncs = 0

    init(_ count: Int, busy: Set<Int>? = nil) {
        disks = Array(repeating: Disk(), count: count)
        self.busy = busy ?? Set(0..<count)
    }

    var slow: [Int] { disks.indices.filter { disks[$0].detector.isSlow } }

    /// - Parameter syncs: the time of a sync on each disk; nil for a member that is down.
    mutating func run(_ syncs: [Int?], seconds: Double) {
        for _ in 0..<Int(2 * seconds) {
            now += 500
            let reports = zip(disks, syncs).map { $1 == nil ? nil : $0.reports[0] }
            for (number, time) in syncs.enumerated() {
                guard let time else { continue }
                let peers = reports.indices.filter { $0 != number }.map {
                    SlowDiskDetector.Peer(isVoter: true, latency: reports[$0])
                }
                sample(number, syncTime: time, peers)
            }
        }
    }

    private mutating func sample(_ number: Int, syncTime: Int, _ peers: [SlowDiskDetector.Peer]) {
        var (disk, sample) = (disks[number], SlowDiskDetector.Sample())
        if let sync = disk.sync, now >= sync.began + syncTime {
            (sample.completed, disk.sync) = (syncTime, nil)
        }
        sample.inFlight = disk.sync?.number
        disk.detector.observe(sample, peers: peers, voters: disks.count)
        if disk.detector.isSlow != disks[number].detector.isSlow { changes += 1 }
        if disk.sync == nil, busy.contains(number) || disk.detector.wantsTestSync {
            disk.sync = (now, now)
            if !busy.contains(number) { testSyncs += 1 }
        }
        disk.reports = [disk.reports[1], disk.detector.latency]
        disks[number] = disk
    }
}

@Suite struct SlowDiskTests {
    @Test(arguments: [700, 6_000, 1_000_000], [Set<Int>(), [0], [0, 1, 2]])
    func oneSlowDiskIsFoundAndRecovers(sync: Int, busy: Set<Int>) {
        for lead in 20..<32 {
            var disks = Disks(3, busy: busy)
            disks.run([2, 2, 2], seconds: Double(lead) / 2)
            disks.run([sync, 2, 2], seconds: busy.count == 3 ? 5 : 14)
            #expect(disks.slow == [0])
            disks.run([sync, 2, 2], seconds: 60)
            disks.run([2, 2, 2], seconds: 7)
            #expect(disks.slow == [] && disks.changes == 2)
        }
    }

    @Test(arguments: [700, 6_000], [Set<Int>(), [0], [0, 1, 2]])
    func disksThatSlowDownTogetherAreNotSlow(sync: Int, busy: Set<Int>) {
        for lead in 20..<32 {
            var disks = Disks(3, busy: busy)
            disks.run([2, 2, 2], seconds: Double(lead) / 2)
            disks.run([sync, sync, sync], seconds: 60)
            disks.run([2, 2, 2], seconds: 20)
            #expect(disks.changes == 0)
        }
    }

    @Test(
        arguments: [
            ([150, 1, 1], []), ([700, 100, 1], []), ([700, 700, 1], []), ([700, nil, 1], []),
            ([700, 1], []), ([6_000, 1, 300], [0]), ([700, 6_000, 1, 1, 1], [0, 1]),
            ([700, 700, 700, 1, 1], []),
        ] as [([Int?], [Int])])
    func onlyAMinorityThatIsMuchSlowerIsSlow(syncs: [Int?], slow: [Int]) {
        var disks = Disks(syncs.count)
        disks.run(syncs, seconds: 60)
        #expect(disks.slow == slow && disks.changes == slow.count)
    }

    @Test func aSlowMemberReturnsOnceItIsNeeded() {
        var disks = Disks(3)
        disks.run([700, 1, 1], seconds: 10)
        #expect(disks.slow == [0])
        disks.run([700, nil, 1], seconds: 6)
        #expect(disks.slow == [])
    }

    @Test func briefStallsOfABusyHostAreNoSickness() {
        var disks = Disks(3)
        for _ in 0..<50 {
            disks.run([3_000, 5, 5], seconds: 3)
            disks.run([5, 5, 5], seconds: 2)
        }
        #expect(disks.changes == 0)
    }

    @Test func aDiskThatIsSlowInBurstsStaysOut() {
        var disks = Disks(3)
        for _ in 0..<50 {
            disks.run([700, 1, 1], seconds: 8)
            disks.run([1, 1, 1], seconds: 12)
        }
        #expect(disks.slow == [0] && disks.changes == 5)
        disks.run([1, 1, 1], seconds: 60)
        #expect(disks.slow == [])
    }

    @Test func aLatencyAtTheLimitChangesTheVerdictOnce() {
        var disks = Disks(3)
        for _ in 0..<20 {
            disks.run([220, 1, 1], seconds: 10)
            disks.run([150, 1, 1], seconds: 10)
        }
        #expect(disks.changes == 1)
    }

    @Test func soundIdleDisksAreTestedRarely() {
        var disks = Disks(3, busy: [])
        disks.run([1, 1, 1], seconds: 110)
        #expect(disks.testSyncs == 3 * 20)
    }
}
