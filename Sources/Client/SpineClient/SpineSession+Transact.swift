import Foundation
import RecordModel

extension SpineSession {
    /// The reads and pending writes of ``SpineSession/transact(_:)``.
    public struct Scope: Sendable {
        private let client: SpineClient
        /// Shards share no revision, so each read sees the newest state, and only the commit shows that they agree.
        private let isSharded: Bool
        private var requests = 0
        /// Without shards: the revision of the first read, which all later reads use.
        private var revision: Int64?
        /// The value is nil for a key that did not exist.
        private var reads: [[UInt8]: KeyValue?] = [:]
        fileprivate var writes: [[UInt8]: SpineWrite] = [:]
        /// Of ranges and queries.
        private var checks: [SpineCheck] = []

        fileprivate init(client: SpineClient, isSharded: Bool) {
            (self.client, self.isSharded) = (client, isSharded)
        }

        private mutating func didRead(at found: Int64) {
            requests += 1
            if !isSharded { revision = revision ?? found }
        }

        /// The stored value, or the transaction's own pending write.
        public mutating func get(_ key: [UInt8]) async throws(SpineError) -> [UInt8]? {
            switch writes[key]?.change {
            case .put(let value, _, _): return value
            case .delete: return nil
            case nil: break
            }
            if let known = reads[key] { return known?.value }
            let record: SpineRecord?
            if let revision {
                record = try await client.record(key, at: revision)
            } else {
                let reading = try await client.reading(key, .linearizable)
                record = reading.record
                didRead(at: reading.revision)
            }
            reads.updateValue(record?.keyValue, forKey: key)
            return record?.value
        }

        /// The value decoded from JSON; nil if the key does not exist.
        public mutating func get<Value: Decodable>(
            _ key: String, as type: Value.Type, decoder: JSONDecoder = JSONDecoder()
        ) async throws -> Value? {
            let key = Array(key.utf8)
            guard let bytes = try await get(key) else { return nil }
            let revision = writes[key] == nil ? reads[key]??.modRevision : nil
            return try ValueCoding.decode(bytes, as: type, decoder, at: revision)
        }

        /// The selected records in key order, with the pending writes, whose revisions are 0.
        public mutating func range(_ keys: KeySelection) async throws(SpineError) -> [KeyValue] {
            let range = KeyRange(key: keys.key, rangeEnd: keys.rangeEnd)
            if KeyInterval(range).isEmpty { return [] }
            var options = GetOptions()
            (options.revision, options.limit) = (revision, Int64(RecordCheck.versionsMax))
            let found = try await client.get(keys, options)
            guard !found.more else { throw Self.tooManyRecords }
            didRead(at: found.revision)
            checks.append(.keys(keys, are: found.keyValues))
            let stored = found.keyValues.map {
                SpineRecord(keyValue: $0, contentType: "", terms: [])
            }
            return applyingWrites(to: stored) { range.contains($0.key) }.map(\.keyValue)
        }

        /// The records with a matching term in key order, with the pending writes, whose revisions are 0.
        public mutating func query(_ match: SpineTermMatch) async throws(SpineError)
            -> [SpineRecord]
        {
            var query = SpineQuery(match, at: revision)
            query.pageSize = 1_000
            var (found, continuation): ([SpineRecord], SpineContinuation?) = ([], nil)
            repeat {
                let page = try await client.page(of: query, after: continuation)
                didRead(at: page.revision)
                found += page.records
                continuation = page.continuation
                guard found.count <= RecordCheck.versionsMax else { throw Self.tooManyRecords }
            } while continuation != nil
            checks.append(.matches(of: match, are: found.map(\.keyValue)))
            return applyingWrites(to: found) { $0.terms.contains(where: match.matches) }
        }

        private static let tooManyRecords = SpineError(
            code: .invalidArgument,
            message:
                "a transaction can read at most \(RecordCheck.versionsMax) records; narrow its range or query"
        )

        private func applyingWrites(
            to stored: [SpineRecord], where isSelected: (SpineRecord) -> Bool
        ) -> [SpineRecord] {
            var records = stored.filter { writes[$0.key] == nil }
            for (key, write) in writes {
                guard case .put(let value, let contentType, let terms) = write.change else {
                    continue
                }
                let record = SpineRecord(
                    keyValue: KeyValue(
                        key: key, value: value, createRevision: 0, modRevision: 0, version: 0),
                    contentType: contentType, terms: terms)
                if isSelected(record) { records.append(record) }
            }
            return records.sorted { $0.key.lexicographicallyPrecedes($1.key) }
        }

        /// Lets the put that this scope has made of the key leave the record without terms.
        public mutating func allowRemovingTerms(of key: [UInt8]) {
            writes[key]?.removesTerms = true
        }

        /// Replaces the whole record, including its content type and terms. Without terms, the transaction fails if the
        /// record has some, unless ``allowRemovingTerms(of:)`` follows.
        public mutating func put(
            _ key: [UInt8], _ value: [UInt8], contentType: String = "", terms: [SpineTerm] = []
        ) {
            writes[key] = .put(key, value, contentType: contentType, terms: terms)
        }

        /// Replaces the whole record with a value as JSON.
        public mutating func put(
            _ key: String, json value: some Encodable, contentType: String = "",
            terms: [SpineTerm] = [], encoder: JSONEncoder = JSONEncoder()
        ) throws(SpineValueError) {
            let bytes = try ValueCoding.encode(value, encoder)
            put(Array(key.utf8), bytes, contentType: contentType, terms: terms)
        }

        public mutating func delete(_ key: [UInt8]) { writes[key] = .delete(key) }

        public mutating func delete(_ key: String) { delete(Array(key.utf8)) }

        /// - Returns: nil if another writer changed a record that was read.
        fileprivate func commit(in session: SpineSession) async throws(SpineError) -> Receipts? {
            var receipts = Receipts()
            if writes.isEmpty, !isSharded || requests <= 1 { return receipts }
            var (guarded, checks, existing) = (writes, checks, [SpineCheck]())
            for (key, found) in reads {
                if guarded[key] != nil {
                    // Unlike a check, a condition works with every server.
                    guarded[key]?.conditions = [.modRevision(found?.modRevision ?? 0)]
                } else if let found, writes.isEmpty {
                    existing.append(.key(key, modRevision: found.modRevision))
                } else {
                    checks.append(.key(key, modRevision: found?.modRevision ?? 0))
                }
            }
            let ordered = guarded.values.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            // Without writes there may be several requests: a version that is still there was there at the first.
            repeat {
                while checks.count < RecordCheck.countMax, let next = existing.popLast() {
                    checks.append(next)
                }
                guard case .written(_, let all) = try await session.write(ordered, checking: checks)
                else { return nil }
                for (write, receipt) in zip(ordered, all) { receipts[write.key] = receipt }
                checks = []
            } while !existing.isEmpty
            return receipts
        }
    }

    /// By key.
    typealias Receipts = [[UInt8]: SpineWriteReceipt]

    /// Runs an isolated read-modify-write of records with index terms, and commits it exactly once.
    ///
    /// `body` runs again if another writer changes a record that it read, so it must have no other
    /// effects. Unlike `SpineClient.transact`, the commit is retried when its response is lost.
    ///
    /// In a sharded keyspace, `body` can see reads that disagree with each other. It then runs again,
    /// whether it returns or throws. With etcd, a `body` that writes
    /// must write every key that it read, and cannot use ranges or queries.
    ///
    /// - Throws: the error of `body`, and then nothing is written. `SpineError` with
    ///   `unavailable` after conflicts for all
    ///   of `Settings.timeout`, and as ``write(_:)`` does.
    @discardableResult
    public nonisolated(nonsending) func transact<Value>(
        _ body: (inout Scope) async throws -> Value
    ) async throws -> Value {
        try await transactWithReceipts(body).value
    }

    nonisolated(nonsending) func transactWithReceipts<Value>(
        _ body: (inout Scope) async throws -> Value
    ) async throws -> (value: Value, receipts: Receipts) {
        var retries = ConflictRetries(timeout: client.timeout)
        while true {
            try Task.checkCancellation()
            var scope = Scope(client: client, isSharded: await crossesShards)
            do {
                let value = try await body(&scope)
                if let receipts = try await scope.commit(in: self) { return (value, receipts) }
            } catch let error as SpineError where error.isRevisionUnavailable {
                // The first read's revision was compacted. The next run reads the newest.
            } catch let error where !(error is SpineError || error is CancellationError) {
                // Reads that disagree may be its cause.
                scope.writes = [:]
                if try await scope.commit(in: self) != nil { throw error }
            }
            try await retries.backOff()
        }
    }
}
