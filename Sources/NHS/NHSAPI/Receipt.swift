import Cryptography
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore

/// The record that a request has been applied (docs/formats/fhir-records.md). It commits in the same transaction as the
/// write, so any node can tell a repeated request from a new one.
struct Receipt: Sendable {
    /// Equal for a request and its repetitions.
    let name: String
    let digest: String

    var key: Bytes { Bytes("$request/\(name)".utf8) }

    /// - Parameters:
    ///   - identity: equal for a request and its repetitions.
    ///   - content: must be equal too, or the repetition is rejected.
    init(identity: [String], content: [JSONValue]) throws(CryptoError) {
        let named: [JSONValue] = identity.map { .string($0) }
        name = try Self.hash(named)
        digest = content.isEmpty ? name : try Self.hash(named + content)
    }

    /// Not a refusal, which would tell the caller that nothing was written.
    var damaged: ServiceError {
        ServiceError(
            .internalError,
            "The stored receipt $request/\(name) is damaged, so this request may have been applied. An administrator must revert it"
        )
    }

    /// The id and version of the resource that the request wrote; nil if it has not been applied.
    func outcome(in view: FacadeView) throws -> (id: String, version: Revision)? {
        guard let (members, version) = try content(in: view) else { return nil }
        guard let id = members["id"]?.string else { throw damaged }
        return (id, version)
    }

    /// What the request stored in its receipt; nil if it has not been applied.
    func content(in view: FacadeView) throws -> (members: JSONValue, version: Revision)? {
        guard let record = try view.record(key) else { return nil }
        return (try members(of: record.value), record.modRevision)
    }

    /// - Throws: unless the value was stored for this request's content.
    func members(of value: Bytes) throws -> JSONValue {
        guard let stored = try? JSONParser.parse(value), stored["digest"]?.string != nil
        else { throw damaged }
        guard stored["digest"]?.string == digest else { throw ServiceError.reusedRequestID }
        return stored
    }

    /// - Parameter version: that of the outcome that it replaces; nil if there is none.
    func add(
        to changes: inout ResourceStore.Changes, id: String, replacing version: Revision? = nil
    ) {
        add(to: &changes, ["id": .string(id)], replacing: version)
    }

    func add(
        to changes: inout ResourceStore.Changes, _ members: JSONValue,
        replacing version: Revision? = nil
    ) {
        changes.require(key, at: version)
        changes.put(record: key, members.with("digest", .string(digest)))
    }

    /// The first 128 bits of SHA-256, in hexadecimal.
    private static func hash(_ parts: [JSONValue]) throws(CryptoError) -> String {
        let digest: Bytes = try Crypto.sha256(JSONValue.array(parts).serialized())
        // `Hex.encode` is generic, and so many times as slow from another module.
        return String(unsafeUninitializedCapacity: 32) { text in
            for index in 0..<32 {
                let digit: UInt8 = index % 2 == 0 ? digest[index / 2] >> 4 : digest[index / 2] & 0xF
                text[index] = digit + (digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10)
            }
            return 32
        }
    }
}
