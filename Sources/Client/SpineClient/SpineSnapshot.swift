import Primitives
import struct Foundation.Data
import SwiftProtobuf
import WireProtocol

/// One state of a keyspace, in all its shards, that can be read in many requests and at any endpoint.
///
/// Once it has expired or been closed, or a revert or restore has ended it, reads fail with an error whose
/// ``SpineError/isSnapshotEnded`` is true.
public struct SpineSnapshot: Sendable {
    /// The state that the server reported when it opened a snapshot.
    public struct Status: Hashable, Sendable {
        /// The revision that the snapshot shows; 0 in a sharded keyspace.
        public var revision: Int64
        /// Microseconds since 1970, by the cluster's clock.
        public var expiryMicroseconds: UInt64
        /// The name of its hold in `SpineClient.retention()`.
        public var hold: String
    }

    let client: SpineClient
    /// Give it to `SpineClient.snapshot(token:)` to read the same state in another process. It is not a credential.
    public let token: [UInt8]
    /// nil if the snapshot was made from a token.
    public let status: Status?

    /// The record as the snapshot has it; nil if there was none, or if it has been expunged since.
    public func record(_ key: [UInt8]) async throws(SpineError) -> SpineRecord? {
        let asked = Data(key)
        return try await read(.get(.with { $0.key = asked })) { response throws(SpineError) in
            guard case .get(let found) = response.result else { throw Self.otherResult }
            return try found.hasRecord ? SpineRecord(found.record, asked: asked) : nil
        }
    }

    @_disfavoredOverload
    public func record(_ key: String) async throws(SpineError) -> SpineRecord? {
        try await record(Array(key.utf8))
    }

    /// The records of a range in key order.
    ///
    /// - Parameter pageSize: records in one response, 1 to 1000.
    public func records(
        in keys: KeySelection, parts: SpineRecordParts = .everything, pageSize: Int = 500
    ) -> SpineQueryRecords {
        SpineQueryRecords { next async throws(SpineError) in
            try await page(in: keys, parts: parts, pageSize: pageSize, after: next)
        }
    }

    /// One page of the same.
    ///
    /// - Parameter continuation: of the page before, with the same keys.
    public func page(
        in keys: KeySelection, parts: SpineRecordParts = .everything, pageSize: Int = 500,
        after continuation: SpineContinuation? = nil
    ) async throws(SpineError) -> SpineQueryPage {
        var range = Spine_V1_RecordRangeRequest()
        (range.key, range.rangeEnd) = (Data(continuation?.bytes ?? keys.key), Data(keys.rangeEnd))
        (range.limit, range.parts) = (Int64(pageSize), Spine_V1_RecordParts(parts))
        return try await read(.range(range)) { response throws(SpineError) in
            guard case .range(let page) = response.result else { throw Self.otherResult }
            return try SpineQueryPage(revision: page.revision, page.records, next: page.nextKey)
        }
    }

    /// The records that a query finds. It must have no revision or freshness of its own.
    public func records(_ query: SpineQuery) -> SpineQueryRecords {
        SpineQueryRecords { next async throws(SpineError) in try await page(of: query, after: next)
        }
    }

    /// One page of the same.
    ///
    /// - Parameter continuation: of the page before, with the same clauses.
    public func page(of query: SpineQuery, after continuation: SpineContinuation? = nil)
        async throws(SpineError) -> SpineQueryPage
    {
        let request = try Spine_V1_QueryRequest(query, after: continuation)
        return try await read(.query(request)) { response throws(SpineError) in
            guard case .query(let page) = response.result else { throw Self.otherResult }
            return try SpineQueryPage(page)
        }
    }

    /// Ends the snapshot for everyone who has its token. It succeeds if the snapshot has ended already.
    public func close() async throws(SpineError) {
        var request = Spine_V1_CloseSnapshotRequest()
        request.snapshot = Data(token)
        _ = try await client.call(
            MethodPath.Records.closeSnapshot, request, Spine_V1_CloseSnapshotResponse.self,
            repetition: .harmless)
    }

    private static let otherResult = SpineError(
        code: .protocolViolation, message: "the server responded to another kind of read")

    private func read<Value: Sendable>(
        _ read: Spine_V1_ReadSnapshotRequest.OneOf_Read,
        _ convert: @escaping @Sendable (Spine_V1_ReadSnapshotResponse) throws(SpineError) -> Value
    ) async throws(SpineError) -> Value {
        var request = Spine_V1_ReadSnapshotRequest()
        (request.snapshot, request.read) = (Data(token), read)
        return try await client.call(
            MethodPath.Records.readSnapshot, request, repetition: .harmless, convert)
    }
}

extension SpineClient {
    /// Holds the keyspace's current state, with every write that has been acknowledged. Close the snapshot when you are
    /// done, because a keyspace can have only 48. It needs permission to read the whole keyspace.
    ///
    /// - Parameter lifetime: 1 second to an hour, in whole seconds. It cannot be extended.
    public func openSnapshot(for lifetime: Duration = .seconds(300)) async throws(SpineError)
        -> SpineSnapshot
    {
        var request = Spine_V1_OpenSnapshotRequest()
        request.seconds = lifetime.components.seconds
        guard request.seconds > 0 else {
            throw SpineError(
                code: .invalidArgument, message: "a snapshot must last at least one second")
        }
        let response = try await call(
            MethodPath.Records.openSnapshot, request, Spine_V1_OpenSnapshotResponse.self,
            repetition: .harmless)
        let status = SpineSnapshot.Status(
            revision: response.revision, expiryMicroseconds: response.expiresAt.microseconds,
            hold: response.hold)
        return SpineSnapshot(client: self, token: [UInt8](response.snapshot), status: status)
    }

    /// A snapshot of this keyspace that any client has opened. The first read checks the token.
    public func snapshot(token: [UInt8]) -> SpineSnapshot {
        SpineSnapshot(client: self, token: token, status: nil)
    }

    /// Opens a snapshot, runs `body`, and closes it, also if `body` throws or is cancelled. If closing fails, the snapshot
    /// expires by itself, and the outcome of `body` stands.
    public nonisolated(nonsending) func withSnapshot<Value>(
        for lifetime: Duration = .seconds(300), _ body: (SpineSnapshot) async throws -> Value
    ) async throws -> Value {
        let snapshot = try await openSnapshot(for: lifetime)
        let result: Result<Value, any Error>
        do { result = .success(try await body(snapshot)) } catch { result = .failure(error) }
        // A task of its own does not inherit the cancellation.
        _ = await Task { try await snapshot.close() }.result
        return try result.get()
    }
}

extension SpineError {
    /// The snapshot has expired or been closed, or a revert or restore has ended it. Open another, and repeat its reads.
    public var isSnapshotEnded: Bool { cause == .snapshotEnded }
}
