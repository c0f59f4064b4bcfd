import Primitives
import Foundation
import Logging
import WireProtocol

/// A key with its value as text, or decoded from JSON.
public struct SpineEntry<Value> {
    public var key: String
    public var value: Value
    /// The revision of the last write. Pass it as `ifModRevision` to update this version only.
    public var modRevision: Int64
}

extension SpineEntry: Sendable where Value: Sendable {}
extension SpineEntry: Equatable where Value: Equatable {}

// Overloads of the methods that take bytes are disfavoured, so that a bare reference such as
// `let read = client.get` keeps its meaning.

/// Keys and values as UTF-8 text, and values as JSON. The methods that convert a value throw
/// ``SpineValueError`` as well as ``SpineError``.
extension SpineClient {
    /// The most keys that `entries` asks for in one request.
    static let entriesPerPage: Int64 = 500

    /// Writes text.
    @_disfavoredOverload @discardableResult
    public func put(_ key: String, _ value: String, lease: SpineLease? = nil)
        async throws(SpineError) -> PutResult
    {
        try await put(Array(key.utf8), Array(value.utf8), lease: lease)
    }

    /// Writes a value as JSON.
    @_disfavoredOverload @discardableResult
    public func put(
        _ key: String, json value: some Encodable, lease: SpineLease? = nil,
        encoder: JSONEncoder = JSONEncoder()
    ) async throws -> PutResult {
        try await put(Array(key.utf8), try ValueCoding.encode(value, encoder), lease: lease)
    }

    /// Writes text if the key was last written at `revision`, or for 0 if it does not exist.
    ///
    /// - Returns: whether it was written.
    @_disfavoredOverload
    public func put(
        _ key: String, _ value: String, ifModRevision revision: Int64, lease: SpineLease? = nil
    ) async throws(SpineError) -> Bool {
        try await perform(
            .put(key: Array(key.utf8), value: Array(value.utf8), lease: lease?.id ?? 0), if: key,
            isAt: revision)
    }

    /// Writes JSON if the key was last written at `revision`, or for 0 if it does not exist.
    ///
    /// - Returns: whether it was written.
    @_disfavoredOverload
    public func put(
        _ key: String, json value: some Encodable, ifModRevision revision: Int64,
        lease: SpineLease? = nil, encoder: JSONEncoder = JSONEncoder()
    ) async throws -> Bool {
        let bytes = try ValueCoding.encode(value, encoder)
        return try await perform(
            .put(key: Array(key.utf8), value: bytes, lease: lease?.id ?? 0), if: key, isAt: revision
        )
    }

    /// A linearizable read of text; nil if the key does not exist.
    @_disfavoredOverload
    public func get(_ key: String) async throws -> String? { try await entry(key)?.value }

    /// A linearizable read of JSON; nil if the key does not exist.
    @_disfavoredOverload
    public func get<Value: Decodable>(
        _ key: String, as type: Value.Type, decoder: JSONDecoder = JSONDecoder()
    ) async throws -> Value? {
        try await entry(key, as: type, decoder: decoder)?.value
    }

    /// The text and its revision; nil if the key does not exist.
    public func entry(_ key: String) async throws -> SpineEntry<String>? {
        try await get(KeySelection.key(key)).keyValues.first.map {
            SpineEntry(key: key, value: try $0.text(), modRevision: $0.modRevision)
        }
    }

    /// The decoded value and its revision; nil if the key does not exist.
    public func entry<Value: Decodable>(
        _ key: String, as type: Value.Type, decoder: JSONDecoder = JSONDecoder()
    ) async throws -> SpineEntry<Value>? {
        try await get(KeySelection.key(key)).keyValues.first.map {
            SpineEntry(
                key: key, value: try $0.decode(as: type, decoder: decoder),
                modRevision: $0.modRevision)
        }
    }

    /// All keys with the prefix, in order and at one revision. They are held in memory.
    public func entries(prefix: String) async throws -> [SpineEntry<String>] {
        try await entries(in: .prefix(prefix)) { try $0.text() }
    }

    /// All keys with the prefix, in order and at one revision. They are held in memory.
    public func entries<Value: Decodable>(
        prefix: String, as type: Value.Type, decoder: JSONDecoder = JSONDecoder()
    ) async throws -> [SpineEntry<Value>] {
        try await entries(in: .prefix(prefix)) { try $0.decode(as: type, decoder: decoder) }
    }

    /// All records that a query finds, in its order and at one revision. They are held in memory.
    /// Values are always fetched, whatever the query's `parts`.
    public func entries<Value: Decodable>(
        matching query: SpineQuery, as type: Value.Type, decoder: JSONDecoder = JSONDecoder()
    ) async throws -> [SpineEntry<Value>] {
        var (query, entries) = (query, [SpineEntry<Value>]())
        query.parts = .everything
        for try await record in records(query) {
            entries.append(
                SpineEntry(
                    key: try record.keyValue.keyText(),
                    value: try record.keyValue.decode(as: type, decoder: decoder),
                    modRevision: record.modRevision))
        }
        return entries
    }

    /// Deletes one key.
    ///
    /// - Returns: whether it existed.
    @_disfavoredOverload @discardableResult
    public func delete(_ key: String) async throws(SpineError) -> Bool {
        try await delete(KeySelection.key(key)).deleted > 0
    }

    /// Deletes the key if it was last written at `revision`.
    ///
    /// - Returns: whether the condition held.
    @_disfavoredOverload
    public func delete(_ key: String, ifModRevision revision: Int64) async throws(SpineError)
        -> Bool
    {
        try await perform(.delete(.key(key)), if: key, isAt: revision)
    }

    /// The record with its content type and terms; nil if the key does not exist.
    @_disfavoredOverload
    public func record(_ key: String, at revision: Int64? = nil) async throws(SpineError)
        -> SpineRecord?
    {
        try await record(Array(key.utf8), at: revision)
    }

    private func perform(_ operation: Transaction.Operation, if key: String, isAt revision: Int64)
        async throws(SpineError) -> Bool
    {
        let condition = Transaction.Condition.modRevision(of: Array(key.utf8), .equal, revision)
        return try await transaction(Transaction(if: [condition], then: [operation])).succeeded
    }

    private func entries<Value>(in keys: KeySelection, _ convert: (KeyValue) throws -> Value)
        async throws -> [SpineEntry<Value>]
    {
        var (rest, options, entries) = (keys, GetOptions(), [SpineEntry<Value>]())
        options.limit = Self.entriesPerPage
        while true {
            var page = try await get(rest, options)
            // Shards have no common revision for later pages, but one response shows one moment.
            if page.more, page.revision == 0, entries.isEmpty {
                do throws(SpineError) { page = try await get(rest) } catch {
                    guard error.cause == .responseTooLarge else { throw error }
                    Logger(label: "spine.client").warning(
                        "the entries of several shards exceed one response, so their pages may show different moments",
                        metadata: ["keyspace": "\(keyspace)"])
                }
            }
            entries += try page.keyValues.map {
                SpineEntry(
                    key: try $0.keyText(), value: try convert($0), modRevision: $0.modRevision)
            }
            guard page.more, let last = page.keyValues.last else { return entries }
            rest.key = last.key + [0]
            options.revision = options.revision ?? page.revision
        }
    }
}

extension TransactionScope {
    /// The value as text; nil if the key does not exist.
    @_disfavoredOverload
    public mutating func get(_ key: String) async throws -> String? {
        try await get(Array(key.utf8)).map { try ValueCoding.text($0, at: nil) }
    }

    /// The value decoded from JSON; nil if the key does not exist.
    @_disfavoredOverload
    public mutating func get<Value: Decodable>(
        _ key: String, as type: Value.Type, decoder: JSONDecoder = JSONDecoder()
    ) async throws -> Value? {
        try await get(Array(key.utf8)).map {
            try ValueCoding.decode($0, as: type, decoder, at: nil)
        }
    }

    @_disfavoredOverload
    public mutating func put(_ key: String, _ value: String, lease: SpineLease? = nil) {
        put(Array(key.utf8), Array(value.utf8), lease: lease)
    }

    @_disfavoredOverload
    public mutating func put(
        _ key: String, json value: some Encodable, lease: SpineLease? = nil,
        encoder: JSONEncoder = JSONEncoder()
    ) throws(SpineValueError) {
        put(Array(key.utf8), try ValueCoding.encode(value, encoder), lease: lease)
    }

    @_disfavoredOverload
    public mutating func delete(_ key: String) { delete(Array(key.utf8)) }
}

extension SpineSession {
    /// Writes text exactly once.
    @_disfavoredOverload
    public func put(
        _ key: String, _ value: String, contentType: String = "", terms: [SpineTerm] = [],
        if conditions: [SpineCondition] = []
    ) async throws(SpineError) -> SpineWriteOutcome {
        try await put(
            Array(key.utf8), Array(value.utf8), contentType: contentType, terms: terms,
            if: conditions)
    }

    /// Writes a value as JSON exactly once.
    @_disfavoredOverload
    public nonisolated func put(
        _ key: String, json value: some Encodable, contentType: String = "",
        terms: [SpineTerm] = [], if conditions: [SpineCondition] = [],
        encoder: JSONEncoder = JSONEncoder()
    ) async throws -> SpineWriteOutcome {
        let bytes = try ValueCoding.encode(value, encoder)
        return try await put(
            Array(key.utf8), bytes, contentType: contentType, terms: terms, if: conditions)
    }

    @_disfavoredOverload
    public func delete(_ key: String, if conditions: [SpineCondition] = [])
        async throws(SpineError) -> SpineWriteOutcome
    {
        try await delete(Array(key.utf8), if: conditions)
    }
}
