import Primitives
import StoreAPI
import Synchronization
import WireProtocol

/// Keeps the last hour of this member's requests in memory, as one pair of latency histograms for each interval.
package final class TrafficRecorder: Sendable {
    package static let intervalMicroseconds: UInt64 = 10_000_000
    /// Older intervals are dropped.
    package static let intervalsMax: UInt64 = 360

    /// The requests since the process started. Each histogram has one more bucket than bounds, and is not cumulative.
    package struct Totals: Sendable {
        var keyValue: (bounds: [Double], counts: [Int])
        var fhir: (bounds: [Double], counts: [Int])
        var fhirFailures: Int

        package init(
            keyValue: (bounds: [Double], counts: [Int]), fhir: (bounds: [Double], counts: [Int]),
            fhirFailures: Int
        ) {
            self.keyValue = keyValue
            self.fhir = fhir
            self.fhirFailures = fhirFailures
        }
    }

    private let store: any Store
    private let totals: @Sendable () -> Totals
    /// Everything but the intervals.
    let header: Spine_V1_MemberTraffic
    private let intervals = Mutex<[UInt64: Spine_V1_TrafficInterval]>([:])

    package init(store: any Store, totals: @escaping @Sendable () -> Totals) {
        self.store = store
        self.totals = totals
        var header = Spine_V1_MemberTraffic()
        (header.memberID, header.startedUs) = (store.member.rawValue, store.clockMicroseconds)
        let first = totals()
        (header.keyValueBounds, header.fhirBounds) = (first.keyValue.bounds, first.fhir.bounds)
        self.header = header
    }

    /// The numbers of the hour's intervals, with some to spare for the differences between the members' clocks.
    static func kept(at microseconds: UInt64) -> ClosedRange<UInt64> {
        let current = microseconds / intervalMicroseconds
        return (current - min(current, intervalsMax + 1))...(current + 1)
    }

    /// Until the task is cancelled.
    package func run() async {
        let length = Self.intervalMicroseconds
        var earlier = totals()
        while (try? await Task.sleep(for: .microseconds(length - store.clockMicroseconds % length)))
            != nil
        {
            let (later, now) = (totals(), store.clockMicroseconds)
            // Rounded, because the sleep may end a little early by the cluster's clock.
            let number = (now + length / 2) / length
            let kept = Self.kept(at: now)
            var interval = Spine_V1_TrafficInterval()
            interval.keyValue = Self.difference(later.keyValue.counts, earlier.keyValue.counts)
            interval.fhir = Self.difference(later.fhir.counts, earlier.fhir.counts)
            interval.fhirFailures = UInt64(clamping: later.fhirFailures - earlier.fhirFailures)
            interval.number = number
            earlier = later
            intervals.withLock { intervals in
                if let known = intervals[number] { interval.add(known) }
                intervals[number] = interval
                intervals = intervals.filter { kept.contains($0.key) }
            }
        }
    }

    func report(from first: UInt64) -> Spine_V1_MemberTraffic {
        var report = header
        report.intervals = intervals.withLock { $0.values.filter { $0.number >= first } }
        return report
    }

    private static func difference(_ later: [Int], _ earlier: [Int]) -> [UInt64] {
        zip(later, earlier).map { UInt64(clamping: $0 - $1) }
    }
}

extension Spine_V1_TrafficInterval {
    /// Both must have the same buckets.
    mutating func add(_ other: Self) {
        keyValue = zip(keyValue, other.keyValue).map { $0 &+ $1 }
        fhir = zip(fhir, other.fhir).map { $0 &+ $1 }
        fhirFailures &+= other.fhirFailures
    }
}
