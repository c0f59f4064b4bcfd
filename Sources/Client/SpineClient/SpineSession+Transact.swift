import Foundation

extension SpineSession {
    /// The reads and pending writes of ``SpineSession/transact(_:)``.
    public struct Scope: Sendable {
        private let client: SpineClient
        /// The revision of the first read, which all later reads use.
        private var revision: Int64?
        /// The value is nil for a key that did not exist.
        private var reads: [[UInt8]: KeyValue?] = [:]
        private var writes: [[UInt8]: SpineWrite] = [:]

        fileprivate init(client: SpineClient) { self.client = client }

        /// The value at the revision of the first read, or the transaction's own pending write.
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
                (revision, record) = (reading.revision, reading.record)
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

        /// Replaces the whole record, including its content type and terms.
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

        /// - Returns: false if another writer changed a record that was read.
        fileprivate func commit(in session: SpineSession) async throws(SpineError) -> Bool {
            if writes.isEmpty { return true }
            var guarded = writes
            for (key, found) in reads {
                // The Records API has conditions only on the records that a request writes.
                guard guarded[key] != nil else {
                    throw SpineError(
                        code: .invalidArgument,
                        message: "the transaction read a key that it does not write, so the read "
                            + "cannot be checked: write the key too, or read it with the client")
                }
                guarded[key]?.conditions = [.modRevision(found?.modRevision ?? 0)]
            }
            let ordered = guarded.values.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            switch try await session.write(ordered) {
            case .written: return true
            case .conflict: return false
            }
        }
    }

    /// Runs an isolated read-modify-write of records with index terms, and commits it exactly once.
    ///
    /// `body` runs again if another writer changes a record that it read, so it must have no other
    /// effects. Unlike `SpineClient.transact`, the commit is retried when its response is lost.
    ///
    /// If `body` writes anything, it must write every key that it read.
    ///
    /// - Throws: the error of `body`, and then nothing is written. `SpineError` with
    ///   `invalidArgument` for a key that was only read, with `unavailable` after conflicts for all
    ///   of `Settings.timeout`, and as ``write(_:)`` does.
    @discardableResult
    public nonisolated(nonsending) func transact<Value>(
        _ body: (inout Scope) async throws -> Value
    ) async throws -> Value {
        var retries = ConflictRetries(timeout: client.timeout)
        while true {
            try Task.checkCancellation()
            var scope = Scope(client: client)
            do {
                let value = try await body(&scope)
                if try await scope.commit(in: self) { return value }
            } catch let error as SpineError where error.isRevisionUnavailable {
                // The first read's revision was compacted. The next run reads the newest.
            }
            try await retries.backOff()
        }
    }
}
