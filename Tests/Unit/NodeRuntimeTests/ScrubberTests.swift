import Foundation
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine
import Testing

@testable import NodeRuntime

/// Passes over the disk of a node that is stopped before their end.
@Suite struct ScrubberTests {
    private static let group = KeyspaceID.default.group

    /// A record in each of two keyspaces, both in one table file.
    private static func environment(in path: String) throws -> Scrubber.Environment {
        let own = NodeID(2)
        let directory = try DataDirectory.open(path: path, cluster: ClusterID(1), node: own)
        let engine = try RocksDBEngine.open(directory: directory.statePath)
        let stores: KeyspaceRegistry = [:]
        for keyspace in [KeyspaceID.default, .fhir] {
            let store = try RecordStore(engine: engine, group: keyspace.group, keyspace: keyspace)
            let put = Command(
                id: ProposalID(node: own, incarnation: 1, sequence: 1),
                body: .operation(.put(PutRequest(key: [1], value: [2]))))
            let entry = LogEntry(
                term: Term(1), index: LogIndex(1), timestamp: HybridTimestamp(microseconds: 1),
                payload: .command(put.encode()))
            _ = try store.apply([entry])
            stores.insert(store)
        }
        try engine.flush()
        let log = try ReplicatedLog.open(
            device: MemoryLogDevice(), identity: LogIdentity(cluster: ClusterID(1), node: own),
            settings: LogSettings(segmentBytes: 64 << 10)
        ).log
        let logger = Logger(label: "scrub") { _ in SwiftLogNoOpLogHandler() }
        let metrics = NodeMetrics()
        let fatal: @Sendable (String) -> Void = { Issue.record("\($0)") }
        let consensus = Mailbox<NodeEvent>(capacity: 10)
        let stateGuard = StateGuard(
            stores: stores, directory: directory, mark: RebuildMark(), disputes: [:],
            consensus: consensus, roster: PeerRoster(Membership(members: []), revision: 0),
            own: own, metrics: metrics, logger: logger, fatal: fatal)
        return Scrubber.Environment(
            stores: stores, engine: engine, log: log, board: StatusBoard(),
            exchange: Mailbox(capacity: 10), stateGuard: stateGuard,
            trimmer: LogTrimmer(
                stores: stores, engine: engine, log: log, bytesKept: 64 << 10,
                consensus: consensus, metrics: metrics, logger: logger, stateGuard: stateGuard,
                fatal: fatal),
            metrics: metrics, logger: logger, path: path, bytesPerSecond: 1 << 30,
            interval: .seconds(1))
    }

    @Test func aStartGoesOnWithThePassOfTheLastOne() throws {
        try withTemporaryDirectory { path in
            let environment = try Self.environment(in: path)
            let read = environment.metrics.scrubbedBytes
            #expect(environment.engine.tables.count == 1)
            let table = try #require(environment.engine.tables.first)
            // Ends as it rests behind the table.
            let stopped = Scrubber(environment: environment)
            stopped.close()
            #expect(throws: Scrubber.Stopped.self) { try stopped.pass() }
            #expect(read.value == table.bytes && table.number > 0)
            #expect(ScrubPlace.read(in: path) == .tables(after: table.number))

            let next = Scrubber(environment: environment)
            try next.pass()
            let rowBytes = read.value - table.bytes
            #expect(rowBytes > 0)
            #expect(ScrubPlace.read(in: path) == nil)
            // The next pass is a whole one.
            try next.pass()
            #expect(read.value == 2 * (table.bytes + rowBytes))
            try environment.engine.close()
        }
    }

    /// What is damaged may be among what an earlier start has read.
    @Test func onlyAWholeLookAcquitsAState() throws {
        try withTemporaryDirectory { path in
            let environment = try Self.environment(in: path)
            let stateGuard = environment.stateGuard
            #expect(
                stateGuard.failed(.corruptRow(table: "current", nil), in: Self.group, "a test"))
            try ScrubPlace.write(.rows(Self.group, from: [.max]), in: path)
            let scrubber = Scrubber(environment: environment)
            try scrubber.pass()
            #expect(stateGuard.isDamaged(Self.group))
            try scrubber.pass()
            #expect(!stateGuard.isDamaged(Self.group))
            try environment.engine.close()
        }
    }

    /// Nothing else remembers what was damaged.
    @Test func aStartLooksForKnownDamageFromTheBeginning() throws {
        try withTemporaryDirectory { path in
            let environment = try Self.environment(in: path)
            #expect(
                environment.stateGuard.failed(
                    .corruptRow(table: "current", nil), in: Self.group, "a test"))
            let stopped = Scrubber(environment: environment)
            stopped.close()
            #expect(throws: Scrubber.Stopped.self) { try stopped.pass() }
            #expect(ScrubPlace.read(in: path) == nil)
            try environment.engine.close()
        }
    }

    @Test func aPassComesToEveryGroup() {
        let (one, two) = (GroupID(0), GroupID(2))
        var places = [ScrubPlace.beginning]
        while let next = places[places.count - 1].next(of: [one, two]) { places.append(next) }
        #expect(
            places == [
                .tables(after: 0), .rows(one, from: []), .records(one, after: []), .log(one),
                .rows(two, from: []), .records(two, after: []), .log(two),
            ])
    }

    /// docs/formats/data-directory.md. The checksum was computed apart from this program.
    @Test func thePlaceIsStoredAsDocumented() throws {
        try withTemporaryDirectory { path in
            let key: Bytes = [1, 0, 0, 0, 2, 112]
            for place: ScrubPlace in [
                .tables(after: 12), .rows(Self.group, from: []), .records(Self.group, after: key),
                .log(Self.group), .rows(GroupID(2), from: key),
            ] {
                try ScrubPlace.write(place, in: path)
                #expect(ScrubPlace.read(in: path) == place)
            }
            let text = try String(contentsOfFile: "\(path)/scrub", encoding: .utf8)
            #expect(text == "version 1\nrows 2 AQAAAAJw\ncrc32c 87da4c98\n")
            let later = text.replacingOccurrences(of: "version 1", with: "version 2")
            for wrong in ["", "version 1\n", later, text + "\n"] {
                try wrong.write(toFile: "\(path)/scrub", atomically: false, encoding: .utf8)
                #expect(ScrubPlace.read(in: path) == nil)
            }
            // Of a long key the beginning is enough.
            let long = Bytes(repeating: 7, count: 100_000)
            try ScrubPlace.write(.records(Self.group, after: long), in: path)
            #expect(
                ScrubPlace.read(in: path)
                    == .records(Self.group, after: Bytes(long.prefix(4_096))))
        }
    }
}
