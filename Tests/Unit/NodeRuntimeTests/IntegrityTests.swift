import Foundation
import Primitives
import RecordModel
import RocksDBEngine
import SpineClient
import StorageEngine
import StoreAPI
import Synchronization
import Testing

@testable import NodeRuntime
@testable import RecordStore

/// Rows that are changed beneath running nodes, past all checksums or with a wrong one. Damaged files are
/// in `Tests/Process/Durability/integrity_test.py`.
@Suite(.serialized) struct IntegrityTests {
    private static let group = KeyspaceID.default.group

    /// Asks again until it is so, or for half a minute.
    private func wait(_ what: String, _ condition: () throws -> Bool) async throws {
        for _ in 0..<1_500 {
            if try condition() { return }
            try await Task.sleep(for: .milliseconds(20))
        }
        Issue.record("not within 30 seconds: \(what)")
    }

    private func row(_ key: String) -> Bytes {
        KeyLayout(group: Self.group, keyspace: .default).current(Bytes(key.utf8))
    }

    private func change(_ node: Node, _ key: String, to value: Bytes?) throws {
        var batch = WriteBatch()
        if let value { batch.put(row(key), value) } else { batch.delete(row(key)) }
        try node.storage.engine.commit(batch)
    }

    private func store(_ node: Node) throws -> RecordStore {
        try #require(node.context.stores[Self.group])
    }

    private func waitRebuilt(_ node: Node, _ count: Int) async throws {
        try await wait("a rebuild of \(node.configuration.name)") {
            try node.context.metrics.rebuilds.value == count && store(node).trust == .trusted
        }
    }

    @Test func aStateThatIsWrongIsTakenAnewFromTheOthers() async throws {
        try await TestCluster.with(nodes: 3, scrubInterval: .seconds(1)) { cluster in
            let leader = try await cluster.leader()
            let victim = cluster.names.first { $0 != leader } ?? ""
            let node = try #require(cluster.running[victim]?.node)
            let client = try cluster.client(of: leader)
            for number in 0..<20 { _ = try await client.put(Array("k\(number)".utf8), [1]) }
            try await wait("the entries") {
                try store(node).revision.rawValue == 21
            }
            let sound = try store(node).engine.makeReadView().value(for: row("k7"))

            // A row that is gone says nothing: only the others know of it.
            try change(node, "k7", to: nil)
            try await waitRebuilt(node, 1)
            #expect(try store(node).engine.makeReadView().value(for: row("k7")) == sound)
            try await wait("the alarm's end") { node.alarms.knownAlarms.isEmpty }

            // A row with a wrong checksum is never shown, and who meets it does not wait for the scrubber.
            try change(node, "k8", to: [1, 2, 3, 4, 5, 6, 7])
            let found = await node.reads.read(.default, linearizable: false) {
                reader throws(RecordReadFailure) in try reader.record(Array("k8".utf8))?.value
            }
            #expect(found == .failure(.untrusted) || found == .success([1]))
            try await waitRebuilt(node, 2)
            let late = try cluster.client(of: victim)
            #expect(try await late.get(.key(Array("k8".utf8))).keyValues.first?.value == [1])
            for name in cluster.names where name != victim {
                #expect(cluster.running[name]?.node.context.metrics.rebuilds.value == 0)
            }
            await late.close()
            await client.close()
        }
    }

    /// They would wait for news that do not come, and be told that nothing changes.
    @Test func whoeverFollowsAStateIsSentAwayWhenItIsNotShown() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let leader = try await cluster.leader()
            let node = try #require(cluster.running[leader]?.node)
            var settings = SpineClient.Settings()
            // For how long they look for another member.
            settings.timeout = .seconds(5)
            let client = try cluster.client(settings: settings)
            let (feed, watch) = (Follower(), Follower())
            let tasks = [
                Task { await feed.follow(client.changes(from: nil)) },
                Task { await watch.follow(client.watch(.all)) },
            ]
            try await wait("where both begin") { feed.heard.value > 0 && watch.heard.value > 0 }
            node.stateGuard.dispute(Self.group, Dispute(), "a test says so")
            try await wait("the end of both") { feed.failure != nil && watch.failure != nil }
            for failure in [feed.failure, watch.failure] {
                #expect(failure?.contains("ask another member") == true)
            }
            node.stateGuard.settle(Self.group)
            let later = Follower()
            let last = Task { await later.follow(client.changes(from: nil)) }
            try await wait("another beginning") { later.heard.value > 0 }
            for task in tasks + [last] { task.cancel() }
            await client.close()
        }
    }

    /// Two members that differ, and the third is away: neither is believed until it is back.
    @Test func withoutAMajorityNobodyIsRead() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let leader = try await cluster.leader()
            let others = cluster.names.filter { $0 != leader }
            let client = try cluster.client(of: leader)
            let lease = try await client.grantLease(seconds: 600)
            _ = try await client.put([107], [1])
            let node = try #require(cluster.running[others[0]]?.node)
            let first = try #require(cluster.running[leader]?.node)
            try await wait("the entry") { try store(node).revision.rawValue == 2 }
            await cluster.stop(others[1])
            // What is applied next does something else here.
            try change(node, "k", to: nil)
            _ = try await client.put([107], [2])
            try await wait("a dispute") {
                try store(node).trust == .disputed && store(first).trust == .disputed
            }
            #expect(await first.reads.read(.default, { _ in 1 }) == .failure(.untrusted))
            #expect(
                await first.proposer.submit(.compact(through: Revision(1)), to: .default)
                    == .failure(.untrusted))
            try await wait("the alarms") {
                Set(first.alarms.knownAlarms.map(\.cause)) == [.dispute]
                    && first.alarms.knownAlarms.count == 2
            }
            // Started again it shows no more than before, and has forgotten no lease.
            await cluster.stop(others[0])
            try await cluster.start(others[0])
            let again = try #require(cluster.running[others[0]]?.node)
            #expect(
                await again.reads.read(.default, linearizable: false, { _ in 1 })
                    == .failure(.untrusted))
            #expect(try store(again).leases().map(\.id) == [LeaseID(lease.id)])
            #expect(again.stateGuard.disputes[Self.group]?.opponents == [first.id])
            try await cluster.start(others[1])
            try await waitRebuilt(again, 1)
            try await wait("the end of the dispute") {
                try store(first).trust == .trusted && first.alarms.knownAlarms.isEmpty
            }
            #expect(first.context.metrics.rebuilds.value == 0)
            #expect(again.stateGuard.disputes.isEmpty && first.stateGuard.disputes.isEmpty)
            // One may be an entry behind; digests that differ never meet again.
            try await wait("the same digest") {
                try store(again).effectDigest == store(first).effectDigest
            }
            #expect(try await client.get(.key([107])).keyValues.first?.version == 2)
            await client.close()
        }
    }

    /// The third does not come back: one of the two is told to take the other's state.
    @Test func anOperatorEndsADispute() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let leader = try await cluster.leader()
            let others = cluster.names.filter { $0 != leader }
            let client = try cluster.client(of: leader)
            _ = try await client.put([107], [1])
            let wrong = try #require(cluster.running[others[0]]?.node)
            let sound = try #require(cluster.running[leader]?.node)
            try await wait("the entry") { try store(wrong).revision.rawValue == 2 }
            await cluster.stop(others[1])
            try change(wrong, "k", to: nil)
            _ = try await client.put([107], [2])
            try await wait("a dispute") {
                try store(wrong).trust == .disputed && store(sound).trust == .disputed
            }
            try await wait("the alarms") { sound.alarms.knownAlarms.count == 2 }
            await cluster.stop(others[0])
            try "".write(
                toFile: "\(cluster.path)/\(others[0])/rebuild", atomically: false, encoding: .utf8)
            try await cluster.start(others[0])
            let rebuilt = try #require(cluster.running[others[0]]?.node)
            try await wait("the end of the dispute") {
                try store(rebuilt).trust == .trusted && store(sound).trust == .trusted
                    && sound.alarms.knownAlarms.isEmpty && store(sound).alarms.active.isEmpty
            }
            #expect(sound.context.metrics.rebuilds.value == 0)
            _ = try await client.put([107], [3])
            #expect(try await client.get(.key([107])).keyValues.first?.version == 3)
            try await wait("the entries") {
                try store(rebuilt).effectDigest == store(sound).effectDigest
            }
            await client.close()
        }
    }

    /// Members that all gave up their states for it would have none.
    @Test func aRowThatIsDamagedEverywhereCostsThatRow() async throws {
        try await TestCluster.with(nodes: 3, scrubInterval: .seconds(1)) { cluster in
            let client = try cluster.client()
            for number in 0..<9 { _ = try await client.put(Array("k\(number)".utf8), [1]) }
            let nodes = cluster.running.values.map(\.node)
            try await wait("the entries") {
                try nodes.allSatisfy { try store($0).revision.rawValue == 10 }
            }
            for node in nodes { try change(node, "k8", to: [1, 2, 3, 4, 5, 6, 7]) }
            // Each meets it before the others have had time to give theirs up.
            for node in nodes {
                _ = await node.reads.read(.default, linearizable: false) {
                    reader throws(RecordReadFailure) in try reader.record(Array("k8".utf8))
                }
                #expect(node.stateGuard.isDamaged(Self.group))
            }
            try await Task.sleep(for: .seconds(5))
            for node in nodes {
                #expect(node.context.metrics.rebuilds.value == 0)
                let found = await node.reads.read(.default) { reader throws(RecordReadFailure) in
                    try reader.record(Array("k7".utf8))?.value
                }
                #expect(found == .success([1]))
                let damaged = await node.reads.read(.default) { reader throws(RecordReadFailure) in
                    try reader.record(Array("k8".utf8))?.value
                }
                #expect(damaged == .failure(.untrusted))
            }
            try await wait("the alarms") { nodes[0].alarms.knownAlarms.count == 3 }
            _ = try await client.put(Array("k1".utf8), [2])
            // A follower could otherwise apply it in one batch with the next put, which fails as a whole.
            try await wait("the put on every member") {
                try nodes.allSatisfy { try store($0).revision.rawValue == 11 }
            }

            // Nor does an entry that needs the row, which none of them can apply.
            let write = Task { _ = try? await client.put(Array("k8".utf8), [2]) }
            try await Task.sleep(for: .seconds(5))
            for node in nodes {
                #expect(node.context.metrics.rebuilds.value == 0)
                let found = await node.reads.read(.default, linearizable: false) {
                    reader throws(RecordReadFailure) in
                    try reader.record(Array("k1".utf8))?.value
                }
                #expect(found == .success([2]))
            }
            write.cancel()
            await client.close()
        }
    }

    @Test func theAlarmFollowsTheState() {
        let node = NodeID(4)
        func alarm(_ cause: Alarm.Cause) -> Alarm {
            Alarm(member: node, kind: .corrupt, cause: cause)
        }
        func change(_ alarm: Alarm?, _ trust: StateTrust) -> AlarmChange? {
            IntegrityWatch.change(of: alarm, for: trust, at: node)
        }
        #expect(change(nil, .trusted) == nil)
        #expect(change(nil, .distrusted) == .raise(alarm(.rebuild)))
        #expect(change(nil, .disputed) == .raise(alarm(.dispute)))
        #expect(change(alarm(.rebuild), .distrusted) == nil)
        #expect(
            change(alarm(.dispute), .distrusted)
                == .clear(member: node, .corrupt, raisedBy: .dispute))
        #expect(
            change(alarm(.rebuild), .trusted)
                == .clear(member: node, .corrupt, raisedBy: .rebuild))
        #expect(change(alarm(.request), .trusted) == nil)
        // The majority goes on.
        let record = AlarmRecord(alarms: [alarm(.rebuild)], revision: Revision(3))
        #expect(record.forShards.active == [])
        #expect(AlarmRecord(alarms: [alarm(.dispute)]).forShards.active == .corrupt)
    }

    @Test func disputesAreRememberedOnDisk() throws {
        let path = temporaryPath()
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: path) }
        #expect(try Dispute.read(in: path).isEmpty)
        let piece = KeyPiece(
            after: [0, 255], through: [], revision: Revision(9), floor: Revision(2))
        let disputes = [
            GroupID(0): Dispute(opponents: [NodeID(1), NodeID(.max)]),
            GroupID(2): Dispute(opponents: [NodeID(7)], piece: piece),
        ]
        try Dispute.write(disputes, in: path)
        #expect(try Dispute.read(in: path) == disputes)
        try Dispute.write([:], in: path)
        #expect(try Dispute.read(in: path).isEmpty)
        try "piece 2 AAAA\n".write(toFile: "\(path)/disputes", atomically: false, encoding: .utf8)
        #expect(throws: ConfigurationError.self) { try Dispute.read(in: path) }
    }

    @Test func whatIsToBeRebuiltIsRememberedOnDisk() throws {
        let path = temporaryPath()
        try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: path) }
        #expect(try RebuildMark.read(in: path).isEmpty)
        let mark = RebuildMark(groups: [GroupID(0), GroupID(2)])
        try mark.write(in: path)
        #expect(try RebuildMark.read(in: path) == mark)
        try RebuildMark().write(in: path)
        #expect(try RebuildMark.read(in: path).isEmpty)
        // An operator's.
        try "".write(toFile: "\(path)/rebuild", atomically: false, encoding: .utf8)
        #expect(try RebuildMark.read(in: path).isEverything)
        try "grop 1\n".write(toFile: "\(path)/rebuild", atomically: false, encoding: .utf8)
        #expect(throws: ConfigurationError.self) { try RebuildMark.read(in: path) }
    }
}

/// Takes what it is told until that ends.
private final class Follower: Sendable {
    let heard = Counter()
    private let end = Mutex<String?>(nil)

    var failure: String? { end.withLock(\.self) }

    func follow(_ news: some AsyncSequence) async {
        do {
            for try await _ in news { heard.add() }
        } catch {
            end.withLock { $0 = "\(error)" }
        }
    }
}
