import MultiRaft
import NIOCore
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// The last hour of all members' requests.
package struct ClusterTraffic: Sendable {
    package enum Status: String, Sendable {
        case responded
        case silent
        /// Its version lacks the call, or counts in other buckets.
        case otherVersion
    }

    package struct Member: Sendable {
        package var id: NodeID
        package var status: Status
        /// nil if it has never responded.
        package var startedMicroseconds: UInt64?
        /// nil if its report lacks the last interval.
        package var latest: Spine_V1_TrafficInterval?
    }

    /// Upper bounds in seconds.
    package var keyValueBounds: [Double]
    package var fhirBounds: [Double]
    package var members: [Member] = []
    /// Oldest first, each with the number of members that it includes.
    package var intervals: [(sum: Spine_V1_TrafficInterval, members: Int)] = []
}

/// Both sides of `spine.v1.Balancing/Traffic`: a member that serves the console collects the others' recordings.
package final class TrafficService: StoreService {
    private static let timeout: Duration = .seconds(2)
    /// After the end of an interval, the time that members get to record it.
    private static let graceMicroseconds: UInt64 = 1_000_000

    /// What one member has reported. It outlasts that member's restart or loss, but not the hour.
    private struct Recording {
        var status = ClusterTraffic.Status.silent
        var startedMicroseconds: UInt64?
        var intervals: [UInt64: Spine_V1_TrafficInterval] = [:]
    }

    /// Without access control.
    package let store: any Store
    private let recorder: TrafficRecorder
    private let connections: @Sendable (NodeID) -> RPCClient?
    private let recordings = Mutex<[NodeID: Recording]>([:])
    /// Concurrent requests share it.
    private let polling = Mutex<Task<Void, Never>?>(nil)

    /// - Parameter connections: to each member's server for forwarded calls.
    package init(
        store: any Store, recorder: TrafficRecorder,
        connections: @escaping @Sendable (NodeID) -> RPCClient?
    ) {
        self.store = store
        self.recorder = recorder
        self.connections = connections
    }

    /// For the peer port only.
    package var methods: [String: RPCMethod] {
        [
            MethodPath.Balancing.traffic: unary(Spine_V1_TrafficRequest.self) {
                [recorder] wire, call in
                call.succeed(recorder.report(from: wire.firstInterval))
            }
        ]
    }

    /// It needs no quorum.
    package func traffic(_ context: RequestContext) async throws -> ClusterTraffic {
        let report = try await store.keyspaces(linearizable: false, context).get()
        // A member without a record has never started.
        let members = report.membership.members.map(\.node).filter { node in
            node == store.member || report.records.contains { $0.id == node && !$0.name.isEmpty }
        }
        let now = store.clockMicroseconds
        let poll = polling.withLock { running in
            let task =
                running
                ?? Task {
                    await self.poll(members)
                    self.polling.withLock { $0 = nil }
                }
            running = task
            return task
        }
        await poll.value
        let last = (now - min(now, Self.graceMicroseconds)) / TrafficRecorder.intervalMicroseconds
        return sum(of: members, (last - min(last, TrafficRecorder.intervalsMax - 1))...last)
    }

    private func sum(of members: [NodeID], _ numbers: ClosedRange<UInt64>) -> ClusterTraffic {
        let known = recordings.withLock { all in members.map { all[$0] ?? Recording() } }
        var traffic = ClusterTraffic(
            keyValueBounds: recorder.header.keyValueBounds, fhirBounds: recorder.header.fhirBounds)
        traffic.members = zip(members, known).map { id, recording in
            ClusterTraffic.Member(
                id: id, status: recording.status,
                startedMicroseconds: recording.startedMicroseconds,
                latest: recording.intervals[numbers.upperBound])
        }
        for number in numbers {
            let parts = known.compactMap { $0.intervals[number] }
            var sum = parts.first ?? Spine_V1_TrafficInterval()
            sum.number = number
            for part in parts.dropFirst() { sum.add(part) }
            traffic.intervals.append((sum, parts.count))
        }
        return traffic
    }

    private func poll(_ members: [NodeID]) async {
        let kept = TrafficRecorder.kept(at: store.clockMicroseconds)
        recordings.withLock { all in
            all = all.filter { members.contains($0.key) }
            for node in Array(all.keys) {
                let intervals = all[node]?.intervals.filter { kept.contains($0.key) } ?? [:]
                all[node]?.intervals = intervals
            }
        }
        await withTaskGroup(of: Void.self) { tasks in
            for node in members { tasks.addTask { await self.update(node, keeping: kept) } }
        }
    }

    private func update(_ node: NodeID, keeping kept: ClosedRange<UInt64>) async {
        let first = recordings.withLock { $0[node]?.intervals.keys.max() } ?? 0
        let (status, report) = await fetch(from: node, first: first)
        recordings.withLock { all in
            var recording = all[node] ?? Recording()
            recording.status = status
            if let report {
                recording.startedMicroseconds = report.startedUs
                for interval in report.intervals where kept.contains(interval.number) {
                    recording.intervals[interval.number] = interval
                }
            }
            all[node] = recording
        }
    }

    private func fetch(from node: NodeID, first: UInt64) async -> (
        ClusterTraffic.Status, Spine_V1_MemberTraffic?
    ) {
        guard node != store.member else { return (.responded, recorder.report(from: first)) }
        guard let client = connections(node) else { return (.silent, nil) }
        var request = Spine_V1_TrafficRequest()
        request.firstInterval = first
        do {
            let bytes: [UInt8] = try request.serializedBytes()
            let response = try await client.unary(
                MethodPath.Balancing.traffic, ByteBuffer(bytes: bytes), timeout: Self.timeout)
            let report = try Spine_V1_MemberTraffic(
                serializedBytes: Array(response.readableBytesView))
            guard report.memberID == node.rawValue else { return (.silent, nil) }
            return hasOwnBuckets(report) ? (.responded, report) : (.otherVersion, nil)
        } catch let error as RPCClientError {
            return (error.status.code == .unimplemented ? .otherVersion : .silent, nil)
        } catch {
            return (.otherVersion, nil)
        }
    }

    private func hasOwnBuckets(_ report: Spine_V1_MemberTraffic) -> Bool {
        let own = recorder.header
        return report.keyValueBounds == own.keyValueBounds && report.fhirBounds == own.fhirBounds
            && report.intervals.allSatisfy {
                $0.keyValue.count == own.keyValueBounds.count + 1
                    && $0.fhir.count == own.fhirBounds.count + 1
            }
    }
}
