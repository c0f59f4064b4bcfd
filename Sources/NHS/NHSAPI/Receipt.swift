import Cryptography
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore

/// The record that a request has been applied (docs/formats/fhir-records.md). It commits in the same log entry as the
/// write, so any node can tell a repeated request from a new one.
struct Receipt: Sendable {
    private let key: Bytes
    private let digest: String

    /// - Parameters:
    ///   - identity: equal for a request and its repetitions.
    ///   - content: must be equal too, or the repetition is rejected.
    init(identity: [String], content: [JSONValue]) throws(CryptoError) {
        key = Bytes("$request/\(try Self.hash(identity.map(JSONValue.string)))".utf8)
        digest = try Self.hash(identity.map(JSONValue.string) + content)
    }

    /// The id and version of the resource that the request wrote; nil if it has not been applied.
    func outcome(in view: SearchView) throws -> (id: String, version: Revision)? {
        guard let record = try view.record(key) else { return nil }
        let stored = try? JSONParser.parse(record.value)
        guard stored?["digest"]?.string == digest, let id = stored?["id"]?.string else {
            throw ServiceError(
                .invalidValue, "The header X-Request-ID was already used for a different request")
        }
        return (id, record.modRevision)
    }

    /// - Parameter version: that of the outcome that it replaces; nil if there is none.
    func add(
        to changes: inout ResourceStore.Changes, id: String, replacing version: Revision? = nil
    ) {
        changes.require(key, at: version)
        changes.put(record: key, ["digest": .string(digest), "id": .string(id)])
    }

    /// The first 128 bits of SHA-256, in hexadecimal.
    private static func hash(_ parts: [JSONValue]) throws(CryptoError) -> String {
        try Crypto.sha256(JSONValue.array(parts).serialized()).prefix(16)
            .map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }
}
