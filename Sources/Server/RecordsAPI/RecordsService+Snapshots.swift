import struct Foundation.Data
import Primitives
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// One group's side of held snapshots (docs/client/snapshots.md).
extension RecordsService {
    private typealias Response = Spine_V1_ReadSnapshotResponse

    func openSnapshot(_ wire: Spine_V1_OpenSnapshotRequest, _ call: ServiceCall) throws(EtcdError) {
        let (keyspace, seconds) = (try call.writableKeyspace(), try wire.lifetime())
        let chosen = call.instruction(.session).flatMap { UInt64($0) }
        let id = HeldSnapshot.ID(chosen ?? .random(in: 0 ... .max))
        // A shard's hold is released by the member that chose its ID.
        let undo: RetentionCommand? = chosen == nil ? .closeSnapshot(id) : nil
        submit(.openSnapshot(id, seconds: seconds), undo: undo, in: keyspace, call) { result in
            guard case .held(let hold) = result else {
                preconditionFailure("a snapshot has another command's result")
            }
            let snapshot = HeldSnapshot(
                id: id, keyspace: keyspace, expiry: hold.expiry,
                cursor: ShardCursor(.init(.everything, revision: hold.revision)))
            call.succeed(Spine_V1_OpenSnapshotResponse(snapshot))
        }
    }

    func closeSnapshot(_ wire: Spine_V1_CloseSnapshotRequest, _ call: ServiceCall) throws(EtcdError)
    {
        let keyspace = try call.writableKeyspace()
        let snapshot = try HeldSnapshot(wire.snapshot, in: keyspace)
        submit(.closeSnapshot(snapshot.id), in: keyspace, call) { _ in
            call.succeed(Spine_V1_CloseSnapshotResponse())
        }
    }

    /// - Parameter undo: follows the command if that may take effect without the client's knowledge.
    private func submit(
        _ command: RetentionCommand, undo: RetentionCommand? = nil, in keyspace: KeyspaceID,
        _ call: ServiceCall,
        _ succeed: @escaping @Sendable (CommandResult) -> Void
    ) {
        let context = call.context(keyspace)
        Task { [store] in
            let submitted = await store.submit(.retention(command), context)
            let isUnreported: Bool =
                switch submitted {
                case .success: context.isCancelled
                case .failure(.outcomeUnknown), .failure(.zonesMissing): true
                case .failure: false
                }
            if isUnreported, let undo { store.submit(.retention(undo), context) { _ in } }
            guard let outcome = call.valueOrFail(submitted) else { return }
            switch outcome.result {
            case .success(let result): succeed(result)
            case .failure(.tooManyHolds): call.fail(.tooManySnapshots)
            case .failure(let refusal): call.fail(EtcdError(reading: refusal))
            }
        }
    }

    func readSnapshot(_ wire: Spine_V1_ReadSnapshotRequest, _ call: ServiceCall) throws(EtcdError) {
        let keyspace = try call.keyspace()
        let snapshot = try HeldSnapshot(wire.snapshot, in: keyspace)
        let revision = snapshot.revision.rawValue
        switch try wire.checkedRead() {
        case .get(let get):
            let asked = try AskedRecord(get)
            let context = try store.authorize(reading: [.key(asked.key)], call.context(keyspace))
            respond(at: snapshot, context, call) { reader throws(RecordReadFailure) in
                var response = Response()
                response.get = try asked.answer(reader, nil)
                response.get.revision = revision
                return response
            }
        case .range(let range):
            let asked = try AskedRange(range)
            let context = try store.authorize(reading: [asked.range], call.context(keyspace))
            respond(at: snapshot, context, call) { reader throws(RecordReadFailure) in
                var response = Response()
                response.range = try asked.page(reader, within: snapshot.cursor.pieces[0].keys)
                response.range.revision = revision
                return response
            }
        case .query(let query):
            let asked = try AskedQuery(query, scope: snapshot.id.holdName)
            // A continuation can name any key, so a query needs the whole keyspace.
            let context = call.context(keyspace)
            respond(at: snapshot, context, call) { [store] reader throws(RecordReadFailure) in
                var page = try asked.page(reader, nil)
                // After a merge the shard has more keys than the piece.
                let keys = snapshot.cursor.pieces[0].keys
                page.records.removeAll { !keys.contains(Bytes($0.key)) }
                page.revision = revision
                store.audit(returning: page.records.map { Bytes($0.key) }, context)
                return .with { $0.query = page }
            }
        }
    }

    /// The read is linearizable although its state is old. A member that lags would otherwise serve a record that has
    /// been expunged, or a snapshot that has ended.
    private func respond(
        at snapshot: HeldSnapshot, _ context: RequestContext, _ call: ServiceCall,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Response
    ) {
        @Sendable func attempt(_ reader: RecordReader) throws(RecordReadFailure) -> Result<
            Response, EtcdError
        > {
            let now = max(store.clockMicroseconds, reader.newestTimestamp.microseconds)
            guard now < snapshot.expiry else { return .failure(.snapshotExpired(snapshot)) }
            guard let held = try reader.at(snapshot) else { return .failure(.snapshotReleased) }
            return .success(try body(held))
        }
        store.read(consistency: .linearizable, context) { [store] found in
            store.scan(found.map { $0.0 }, context, attempt) { result in
                switch result {
                case .success(.success(let response)): call.succeed(response)
                case .success(.failure(let error)): call.fail(error)
                case .failure(.refused(let refusal)): call.fail(EtcdError(reading: refusal))
                case .failure(let error): call.fail(error)
                }
            }
        }
    }
}

private struct AskedRange: Sendable {
    let range: KeyRange
    private let size: PageSize
    private let parts: RecordParts

    init(_ wire: Spine_V1_RecordRangeRequest) throws(EtcdError) {
        guard !wire.key.isEmpty else { throw .emptyKey }
        range = KeyRange(key: Bytes(wire.key), rangeEnd: Bytes(wire.rangeEnd))
        size = try PageSize(wire.limit, wire.bytesMax)
        parts = try RecordParts(wire.parts)
    }

    /// - Parameter piece: the keys for which the reader is right. The next page starts where they end.
    func page(_ reader: RecordReader, within piece: KeyInterval) throws(RecordReadFailure)
        -> Spine_V1_RecordRangeResponse
    {
        var response = Spine_V1_RecordRangeResponse()
        let wanted = KeyInterval(range)
        guard let keys = wanted.intersection(piece) else { return response }
        let page = try reader.records(in: keys, limit: size.count, bytesMax: size.bytes, parts)
        response.records = page.records.map(Spine_V1_Record.init)
        let boundary = piece.upper.flatMap { wanted.endsAfter($0) ? $0 : nil }
        response.nextKey = Data(page.next ?? boundary ?? [])
        return response
    }
}
