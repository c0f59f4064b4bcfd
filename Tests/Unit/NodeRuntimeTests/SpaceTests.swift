import Primitives
import RecordModel
import StoreAPI
import Testing

@testable import NodeRuntime

@Suite struct SpaceTests {
    private let watch = SpaceWatch(diskReserve: 1_000, quota: 500)

    private func own(_ cause: Alarm.Cause) -> Alarm {
        Alarm(member: NodeID(1), kind: .noSpace, cause: cause)
    }

    private func verdict(
        _ disks: DiskSpace?..., used: UInt64 = 0, alarm: Alarm? = nil
    ) -> SpaceWatch.Verdict {
        watch.verdict(disks: disks, used: used, alarm: alarm)
    }

    @Test func aDiskThatFillsRaisesTheAlarmAndRoomEndsIt() {
        #expect(verdict(DiskSpace(free: 250, held: 1_000)) == .fine)
        #expect(verdict(DiskSpace(free: 249, held: 1_000)) == .raise(.disk))
        #expect(verdict(DiskSpace(free: 499, held: 1_000), alarm: own(.disk)) == .fine)
        #expect(verdict(DiskSpace(free: 500, held: 1_000), alarm: own(.disk)) == .clear)
        #expect(verdict(nil, alarm: own(.disk)) == .fine)
        #expect(verdict(nil) == .fine)
    }

    /// Otherwise the disk could fill a second time, and find nothing that the node could live on.
    @Test func theAlarmStaysUntilTheReserveIsWhole() {
        #expect(verdict(DiskSpace(free: 9_999, held: 999), alarm: own(.disk)) == .fine)
        let without = DiskSpace(free: 1_500, held: 0, canHold: false)
        #expect(verdict(without, alarm: own(.disk)) == .clear)
    }

    @Test func theReserveGrowsWithWhatIsFreeAndNeverShrinksForOthers() {
        #expect(watch.reserve(on: DiskSpace(free: 9_999, held: 0)) == 1_000)
        #expect(watch.reserve(on: DiskSpace(free: 650, held: 100)) == 500)
        #expect(watch.reserve(on: DiskSpace(free: 0, held: 700)) == 700)
        #expect(watch.reserve(on: DiskSpace(free: 9_999, held: 0, canHold: false)) == 0)
        // After a start with another flag.
        #expect(watch.reserve(on: DiskSpace(free: 0, held: 5_000)) == 1_000)
        let none = SpaceWatch(diskReserve: 0, quota: 0)
        #expect(none.reserve(on: DiskSpace(free: 9_999, held: 5_000)) == 0)
        let large = SpaceWatch(diskReserve: 1 << 30, quota: 0)
        #expect(
            large.reserve(on: DiskSpace(free: 1 << 40, held: 0)) == SpaceWatch.growthBytes)
    }

    @Test func theFullestDiskCounts() {
        let (roomy, full) = (DiskSpace(free: 9_999, held: 1_000), DiskSpace(free: 0, held: 1_000))
        #expect(verdict(roomy, full) == .raise(.disk))
        #expect(verdict(roomy, full, alarm: own(.disk)) == .fine)
        #expect(verdict(roomy, nil, alarm: own(.disk)) == .fine)
        #expect(verdict(roomy, roomy, alarm: own(.disk)) == .clear)
    }

    @Test func aSnapshotThatDoesNotFitRaisesAnAlarmThatHidesNoOther() {
        func verdict(free: UInt64 = 9_999, used: UInt64 = 0, _ alarm: Alarm?) -> SpaceWatch.Verdict
        {
            watch.verdict(
                disks: [DiskSpace(free: free, held: 1_000)], used: used, alarm: alarm,
                awaitsSpace: true)
        }
        #expect(verdict(nil) == .raise(.snapshot))
        #expect(verdict(own(.snapshot)) == .fine)
        #expect(verdict(free: 0, own(.snapshot)) == .raise(.disk))
        #expect(verdict(used: 501, own(.snapshot)) == .raise(.quota))
        #expect(self.verdict(DiskSpace(free: 250, held: 1_000), alarm: own(.snapshot)) == .clear)
        #expect(!own(.snapshot).stopsWrites)
        for other in [own(.fullMember), own(.quota), own(.request)] {
            #expect(AlarmChange.raise(other).applied(to: [own(.snapshot)]).0 == [other])
            #expect(AlarmChange.raise(own(.snapshot)).applied(to: [other]).0 == [other])
        }
    }

    /// Only who raised them knows why.
    @Test func otherAlarmsStayUntilAnOperatorEndsThem() {
        let roomy = DiskSpace(free: 9_999, held: 1_000)
        #expect(verdict(roomy, used: 501) == .raise(.quota))
        #expect(verdict(roomy, alarm: own(.quota)) == .fine)
        #expect(verdict(roomy, alarm: own(.request)) == .fine)
        let unlimited = SpaceWatch(diskReserve: 0, quota: 0)
        let full = DiskSpace(free: 0, held: 0)
        #expect(unlimited.verdict(disks: [full], used: .max, alarm: nil) == .fine)
    }

    /// The watch over the disk must not end what an operator has asked for.
    @Test func anOperatorsAlarmIsAnOperatorsToEnd() {
        let asked = AlarmChange.raise(own(.request)).applied(to: [own(.disk)])
        #expect(asked.0 == [own(.request)])
        let again = AlarmChange.raise(own(.disk)).applied(to: asked.0)
        #expect(again.0 == asked.0)
        let watch = AlarmChange.clear(member: NodeID(1), .noSpace, raisedBy: .disk)
        #expect(watch.applied(to: asked.0).0 == asked.0)
        #expect(watch.applied(to: [own(.disk)]).0.isEmpty)
        let end = AlarmChange.clear(member: NodeID(1), .noSpace)
        #expect(end.applied(to: asked.0).0.isEmpty)
    }

    @Test func alarmsAreRememberedAsTheyWere() throws {
        let alarms = [own(.quota), Alarm(member: NodeID(2), kind: .corrupt, cause: .request)]
        let encoded = AlarmRecord.encoded(alarms)
        #expect(try AlarmRecord.decoded(encoded) == alarms)
        for count in encoded.indices {
            #expect(throws: DecodingFailure.self) {
                try AlarmRecord.decoded(Bytes(encoded[..<count]))
            }
        }
    }
}

@Suite struct AutoCompactionTests {
    private func at(_ seconds: UInt64) -> MonotonicTime {
        MonotonicTime(nanoseconds: seconds * 1_000_000_000)
    }

    @Test func flagsMeanWhatTheyMeanInEtcd() throws {
        func mode(_ mode: String, _ retention: String) throws -> AutoCompaction {
            try AutoCompaction(mode: mode, retention: retention)
        }
        #expect(try mode("periodic", "0") == .off)
        #expect(try mode("periodic", "2") == .periodic(.seconds(7_200)))
        #expect(try mode("periodic", "30m") == .periodic(.seconds(1_800)))
        #expect(try mode("revision", "1000") == .revision(1_000))
        #expect(try mode("revision", "0") == .off)
        #expect(try mode("periodic", "10s").interval == .seconds(1))
        #expect(try mode("periodic", "1ns").interval == .milliseconds(100))
        for (name, retention) in [
            ("revision", "30m"), ("periodic", "soon"), ("periodic", "-1"), ("daily", "1"),
        ] {
            #expect(throws: ConfigurationError.self) { try mode(name, retention) }
        }
    }

    @Test func whatIsYoungerThanThePeriodStays() {
        var clock = CompactionClock(.periodic(.seconds(100)))
        var compacted: [(UInt64, Int64)] = []
        for second in stride(from: 0 as UInt64, through: 300, by: 10) {
            let revision = Revision(Int64(second))
            let floor = Revision(compacted.last?.1 ?? 0)
            if let found = clock.look(at: at(second), revision: revision, compacted: floor) {
                compacted.append((second, found.rawValue))
                clock.compacted(at: at(second))
            }
        }
        #expect(compacted.map(\.0) == [110, 210])
        #expect(compacted.map(\.1) == [10, 110])
    }

    @Test func soManyRevisionsStay() {
        var clock = CompactionClock(.revision(100))
        #expect(clock.look(at: at(0), revision: Revision(100), compacted: .none) == nil)
        #expect(clock.look(at: at(1), revision: Revision(150), compacted: .none) == Revision(50))
        #expect(clock.look(at: at(2), revision: Revision(150), compacted: Revision(50)) == nil)
    }
}
