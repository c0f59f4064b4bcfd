import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// Reads of `spine.v1.Records` (docs/client/records.md).
extension RecordsService {
    func record(
        _ wire: Spine_V1_GetRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.keyspace()
        let asked = try AskedRecord(wire)
        let consistency = try ReadConsistency(wire.serializable, wire.maxStalenessMilliseconds)
        var context = try store.authorize(reading: [.key(asked.key)], call.context(keyspace))
        context.isBrief = true
        store.read(consistency: consistency, context) { [context] result in
            // A scan waits for locks.
            if case .success(let (first, staleness)) = result,
                first.isBrief || !first.pendingTransactions.isEmpty
            {
                return call.scan(.success(first), context.ofOneKey, store) {
                    reader throws(RecordReadFailure) in try asked.answer(reader, staleness)
                }
            }
            call.answer(result, store) { reader, staleness throws(RecordReadFailure) in
                try asked.answer(reader, staleness)
            }
        }
    }

    /// Which record a client wants, and when of.
    struct AskedRecord: Sendable {
        var key: Bytes
        var past: Revision?

        init(_ wire: Spine_V1_GetRequest) throws(EtcdError) {
            guard !wire.key.isEmpty else { throw .emptyKey }
            key = Bytes(wire.key)
            past = try Revision(asked: wire.revision)
        }

        func answer(
            _ reader: RecordReader, _ staleness: Duration?
        ) throws(RecordReadFailure) -> Spine_V1_GetResponse {
            var response = Spine_V1_GetResponse()
            response.revision = reader.revision.rawValue
            if let record = try reader.record(key, at: past) {
                response.record = Spine_V1_Record(record)
            }
            if let staleness { response.stalenessMilliseconds = staleness.millisecondsUp }
            return response
        }
    }

    func query(
        _ wire: Spine_V1_QueryRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.keyspace()
        let asked = try AskedQuery(wire, scope: continuationScope(keyspace))
        let consistency = try ReadConsistency(wire.serializable, wire.maxStalenessMilliseconds)
        // A continuation can name any key, so a query needs the whole keyspace.
        let context = call.context(keyspace)
        // On a reading thread. A page looks at many records, and one of the past at every change since.
        @Sendable func answer(_ found: Result<RecordReader, NodeError>, _ staleness: Duration?) {
            call.scan(found, context, store) { reader throws(RecordReadFailure) in
                let response = try asked.page(reader, staleness)
                store.audit(returning: response.records.map { Bytes($0.key) }, context)
                return response
            }
        }
        if let revision = asked.query.revision {
            store.read(.reaching(revision), context) { answer($0, nil) }
        } else {
            store.read(consistency: consistency, context) { result in
                switch result {
                case .success(let (reader, staleness)): answer(.success(reader), staleness)
                case .failure(let error): answer(.failure(error), nil)
                }
            }
        }
    }

    /// A query that has been checked.
    struct AskedQuery: Sendable {
        let query: RecordQuery
        private let limits: QueryLimits
        private let scope: Bytes

        /// - Parameter scope: what its continuations are valid for.
        init(_ wire: Spine_V1_QueryRequest, scope: Bytes) throws(EtcdError) {
            query = try RecordQuery(wire, scope: scope)
            limits = QueryLimits(bytesMax: try PageSize(wire.limit, wire.bytesMax).bytes)
            self.scope = scope
        }

        func page(
            _ reader: RecordReader, _ staleness: Duration?
        ) throws(RecordReadFailure) -> Spine_V1_QueryResponse {
            let found = try reader.query(query, limits)
            var response = Spine_V1_QueryResponse()
            response.revision = found.revision.rawValue
            response.records = found.records.map(Spine_V1_Record.init)
            if let next = found.next {
                let following = QueryContinuation(revision: found.revision, after: next)
                response.continuation = Data(following.token(query.clauses, scope: scope))
            }
            if let staleness { response.stalenessMilliseconds = staleness.millisecondsUp }
            return response
        }
    }

    func history(
        _ wire: Spine_V1_HistoryRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.keyspace()
        guard !wire.key.isEmpty else { throw .emptyKey }
        let key = Bytes(wire.key)
        let scope = continuationScope(keyspace)
        let size = try PageSize(wire.limit, wire.bytesMax)
        let parts = try RecordParts(wire.parts)
        var below = try Revision(asked: wire.revision).map {
            VersionPosition(revision: $0, subRevision: .max)
        }
        if !wire.continuation.isEmpty {
            let token = Bytes(wire.continuation)
            guard let place = VersionPosition(token: token, historyOf: key, scope: scope) else {
                throw .malformed(
                    "the continuation does not belong to this record's history; send the "
                        + "previous page's continuation with the same key and keyspace, or start "
                        + "without one")
            }
            below = min(place, below ?? place)
        }
        let consistency = try ReadConsistency(wire.serializable, wire.maxStalenessMilliseconds)
        let context = try store.authorize(reading: [.key(key)], call.context(keyspace))
        @Sendable func answer(
            _ result: Result<(RecordReader, staleness: Duration?), NodeError>,
            _ below: VersionPosition?
        ) {
            let staleness = (try? result.get())?.staleness
            // A page without values may still read a thousand large versions.
            call.scan(result.map { $0.0 }, context.ofOneKey, store) {
                reader throws(RecordReadFailure) -> Spine_V1_HistoryResponse in
                if let below { try reader.refuseSkipped(below.revision) }
                let page = try reader.history(
                    of: key, below: below, limit: size.count, bytesMax: size.bytes, parts)
                var response = Spine_V1_HistoryResponse()
                response.revision = reader.revision.rawValue
                response.versions = page.versions.map(Spine_V1_Version.init)
                if let last = page.last {
                    response.continuation = Data(last.token(historyOf: key, scope: scope))
                }
                response.compactedThrough = reader.historyFloor.rawValue
                if let staleness { response.stalenessMilliseconds = staleness.millisecondsUp }
                return response
            }
        }
        if let below {
            // A node that has not come so far would leave out what lies between.
            store.read(.reaching(below.revision), context) { result in
                answer(result.map { ($0, staleness: nil) }, below)
            }
        } else {
            store.read(consistency: consistency, context) { answer($0, nil) }
        }
    }

    /// Another cluster may hold other records at the same revision.
    private func continuationScope(_ keyspace: KeyspaceID) -> Bytes {
        Bytes("\(store.cluster)/\(keyspace)".utf8)
    }
}

extension RequestContext {
    fileprivate var ofOneKey: RequestContext {
        var context = self
        context.readsOneKey = true
        return context
    }
}

extension Duration {
    /// Rounded up: a bound stays one.
    fileprivate var millisecondsUp: Int64 {
        components.seconds * 1_000 + (components.attoseconds + 999_999_999_999_999)
            / 1_000_000_000_000_000
    }
}

extension ServiceCall {
    /// Responds with the result of a read that may be long (`Store.scan`), and stops it if the call is cancelled.
    fileprivate func scan<Response: SwiftProtobuf.Message>(
        _ found: Result<RecordReader, NodeError>, _ context: RequestContext, _ store: any Store,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Response
    ) {
        store.scanForResponse(
            found, context, body,
            completion: { result in
                switch result {
                case .success(let response): succeed(response)
                case .failure(.refused(let refusal)): fail(EtcdError(reading: refusal))
                case .failure(let error): fail(error)
                }
            })
    }

    /// Answers with what `make` reads.
    fileprivate func answer<Response: SwiftProtobuf.Message>(
        _ result: Result<(RecordReader, staleness: Duration?), NodeError>, _ store: any Store,
        _ make: (RecordReader, Duration?) throws(RecordReadFailure) -> Response
    ) {
        switch result {
        case .success(let (reader, staleness)):
            do throws(RecordReadFailure) {
                succeed(try make(reader, staleness))
            } catch {
                if case .refused(let refusal) = error {
                    fail(EtcdError(reading: refusal))
                } else {
                    fail(store.failed(error, of: reader))
                }
            }
        case .failure(let error): fail(error)
        }
    }
}
