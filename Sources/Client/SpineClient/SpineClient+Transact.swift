import RecordModel

/// What a transaction reads and is going to write: see `SpineClient.transact`.
public struct TransactionScope: Sendable {
    private let client: SpineClient
    /// Of the first read; all others see the same.
    private var revision: Int64?
    /// mod_revision of what was read; 0: it was not there.
    private var seen: [[UInt8]: Int64] = [:]
    private var found: [[UInt8]: KeyValue] = [:]
    /// nil: it is deleted.
    private var written: [[UInt8]: (value: [UInt8]?, lease: Int64)] = [:]

    fileprivate init(client: SpineClient) { self.client = client }

    /// The value as of the first read of this transaction, or what it is going to write itself.
    public mutating func get(_ key: [UInt8]) async throws(SpineError) -> [UInt8]? {
        if let own = written[key] { return own.value }
        if seen[key] == nil {
            var options = GetOptions()
            options.revision = revision
            let result = try await client.get(.key(key), options)
            revision = revision ?? result.revision
            seen[key] = result.keyValues.first?.modRevision ?? 0
            found[key] = result.keyValues.first
        }
        return found[key]?.value
    }

    public mutating func put(_ key: [UInt8], _ value: [UInt8], lease: SpineLease? = nil) {
        written[key] = (value, lease?.id ?? 0)
    }

    public mutating func delete(_ key: [UInt8]) { written[key] = (nil, 0) }

    /// - Returns: false when somebody has changed what was read.
    fileprivate func commit() async throws(SpineError) -> Bool {
        // What was read is of one revision by itself.
        if written.isEmpty {
            try await checkOneShard()
            return true
        }
        let transaction = Transaction(
            if: seen.map { .modRevision(of: $0.key, .equal, $0.value) },
            then: written.map { key, new in
                if let value = new.value { return .put(key: key, value: value, lease: new.lease) }
                return .delete(.key(key))
            })
        return try await client.transaction(transaction).succeeded
    }

    /// One shard's revision means nothing in another. The server refuses these conditions if they span shards.
    private func checkOneShard() async throws(SpineError) {
        guard seen.count > 1, let keyspace = KeyspaceID(name: client.keyspace), keyspace.isPlaced,
            !keyspace.isFHIR
        else { return }
        let keys = seen.keys.sorted { $0.lexicographicallyPrecedes($1) }
        _ = try await client.transaction(
            Transaction(if: [keys[0], keys[keys.count - 1]].map { .version(of: $0, .equal, 0) }))
    }
}

extension SpineClient {
    /// Reads and writes as if nobody else wrote meanwhile: when somebody has changed what `body` has read, it
    /// runs again from the beginning, so it must have no other effects. All writes are made at one revision,
    /// or none. Its keys must be in one shard; ``SpineSession/transact(_:)`` has no such limit.
    ///
    /// ```swift
    /// let left = try await client.transact { scope in
    ///     let stock = try await scope.get("stock", as: Int.self) ?? 0
    ///     try scope.put("stock", json: stock - 1)
    ///     return stock - 1
    /// }
    /// ```
    ///
    /// - Throws: what `body` throws: nothing is written then. `SpineError` with `outcomeUnknown` when the
    ///   answer to the last step was lost, and with `unavailable` when others have come first for all of
    ///   `Settings.timeout`.
    @discardableResult
    public func transact<Value>(
        isolation: isolated (any Actor)? = #isolation,
        _ body: (inout TransactionScope) async throws -> Value
    ) async throws -> Value {
        var retries = ConflictRetries(timeout: timeout)
        while true {
            try Task.checkCancellation()
            var scope = TransactionScope(client: self)
            do {
                let value = try await body(&scope)
                if try await scope.commit() { return value }
            } catch let error as SpineError where error.isRevisionUnavailable {
                // What it read was compacted meanwhile: another run reads what is there now.
            }
            try await retries.backOff()
        }
    }
}
