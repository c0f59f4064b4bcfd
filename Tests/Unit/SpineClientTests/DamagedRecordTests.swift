import Foundation
import Logging
import NIOCore
import NIOPosix
import RPC
import RecordModel
import SpineClient
import SwiftProtobuf
import Testing
import WireProtocol

/// A record is given as its writer had it, or not at all, whichever way it is asked for.
@Suite struct DamagedRecordTests {
    enum Way: CaseIterable, Sendable { case record, reading, query, history, feed }
    /// What was changed on the way to the client.
    enum Part: CaseIterable, Sendable { case key, value, contentType, term, checksum }

    private static let key: [UInt8] = [1]
    private static let value: [UInt8] = [2, 3]

    private static func record(changed part: Part? = nil) -> Spine_V1_Record {
        var record = Spine_V1_Record()
        record.key = Data(key)
        record.value = Data(value)
        record.contentType = "text/plain"
        var term = Spine_V1_Term()
        term.name = Data([4])
        record.terms = [term]
        record.modRevision = 7
        record.checksum = RecordChecksum.of(
            key: key, value: value, contentType: "text/plain".utf8,
            terms: [IndexTerm(name: [4], value: [])])
        switch part {
        case .key: record.key.append(0)
        case .value: record.value.append(0)
        case .contentType: record.contentType = "text/plaim"
        case .term: record.terms[0].value.append(0)
        case .checksum: record.checksum ^= 1 << 31
        case nil: break
        }
        return record
    }

    /// It has nothing else to tell, whatever it is asked.
    private static func server(telling record: Spine_V1_Record) -> RPCServer {
        var get = Spine_V1_GetResponse()
        get.record = record
        var query = Spine_V1_QueryResponse()
        query.records = [record]
        var version = Spine_V1_Version()
        version.record = record
        var history = Spine_V1_HistoryResponse()
        history.versions = [version]
        var change = Spine_V1_Change()
        change.key = record.key
        change.record = record
        var feed = Spine_V1_FeedResponse()
        feed.throughRevision = record.modRevision
        feed.changes = [change]
        let changes = encoded(feed)
        return RPCServer(
            methods: [
                MethodPath.Records.get: answering(get), MethodPath.Records.query: answering(query),
                MethodPath.Records.history: answering(history),
                MethodPath.Records.feed: .serverStreaming { _, _, writer in
                    _ = writer.write(changes)
                },
            ],
            group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "damaged") { _ in SwiftLogNoOpLogHandler() })
    }

    private static func answering(_ message: some SwiftProtobuf.Message) -> RPCMethod {
        let answer = encoded(message)
        return .unary { _, _, reply in reply.succeed(answer) }
    }

    private static func encoded(_ message: some SwiftProtobuf.Message) -> ByteBuffer {
        let bytes: [UInt8]? = try? message.serializedBytes()
        return ByteBuffer(bytes: bytes ?? [])
    }

    /// A client of one server for each record.
    private static func with(
        _ records: [Spine_V1_Record], _ body: (SpineClient) async throws -> Void
    ) async throws {
        let servers = records.map { server(telling: $0) }
        var settings = SpineClient.Settings()
        // None of these scenarios is about time.
        settings.timeout = .seconds(600)
        let client = try SpineClient(
            local: servers.map { (endpoint: "damaged:2379", rpc: $0.makeLocalClient()) },
            keyspace: "default", settings: settings)
        let result: Result<Void, any Error>
        do {
            result = .success(try await body(client))
        } catch {
            result = .failure(error)
        }
        await client.close()
        for server in servers { await server.stop(within: .zero) }
        try result.get()
    }

    private static func read(_ way: Way, _ client: SpineClient) async throws -> SpineRecord? {
        switch way {
        case .record: return try await client.record(key)
        case .reading: return try await client.reading(key, .any).record
        case .query: return try await client.page(of: SpineQuery(.prefix("a", ""))).records.first
        case .history: return record(try await client.history(of: key).versions.first)
        case .feed:
            for try await news in client.changes(from: 7) {
                return record(news.changes.first?.version)
            }
            return nil
        }
    }

    private static func record(_ version: SpineVersion?) -> SpineRecord? {
        guard case .put(let record)? = version else { return nil }
        return record
    }

    @Test(arguments: Way.allCases)
    func whatItsWriterGaveIsGiven(way: Way) async throws {
        try await Self.with([Self.record()]) { client in
            let found = try await Self.read(way, client)
            #expect(found?.value == Self.value)
        }
    }

    @Test(arguments: Way.allCases, Part.allCases)
    func whatWasChangedIsNeverGiven(way: Way, part: Part) async throws {
        try await Self.with([Self.record(changed: part)]) { client in
            let error = await #expect(throws: SpineError.self) { try await Self.read(way, client) }
            #expect(error?.code == .damaged)
        }
    }

    /// Another endpoint may have it as it was written. A feed is begun again by whoever reads it.
    @Test(arguments: Way.allCases)
    func itIsAskedForElsewhere(way: Way) async throws {
        try await Self.with([Self.record(changed: .value), Self.record()]) { client in
            if way == .feed {
                await #expect(throws: SpineError.self) { try await Self.read(way, client) }
            }
            let found = try await Self.read(way, client)
            #expect(found?.value == Self.value)
        }
    }
}
