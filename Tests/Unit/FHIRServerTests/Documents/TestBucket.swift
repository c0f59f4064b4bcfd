import Cryptography
import FHIRDatabase
import FHIRServer
import struct Foundation.Data
import JSON
import ObjectStorage
import Primitives
import Synchronization

/// A document bucket in memory.
///
/// Fault model: while `isAway` is set, every read and write fails at once.
final class TestBucket: ObjectStore {
    static let thresholdBytes = 64

    let isAway = Atomic(false)
    let description = "memory"
    let hasVersions = false
    private let objects = Mutex<[String: Bytes]>([:])

    var count: Int { objects.withLock { $0.count } }

    var settings: DocumentSettings {
        DocumentSettings(
            store: .success(DocumentStore(DocumentBucket(store: self, folder: "f")) { _ in }),
            thresholdBytes: Self.thresholdBytes, bytesMax: 1 << 30
        ) { false }
    }

    private func reach() throws {
        if isAway.load(ordering: .relaxed) { throw ObjectStoreError("away") }
    }

    func create(_ key: String, _ bytes: Bytes, lock: ObjectLock?) throws -> Bool {
        try reach()
        return objects.withLock { $0.updateValue(bytes, forKey: key) == nil }
    }

    func read(_ key: String, version: String?, limit: Int) throws -> ObjectContent {
        try reach()
        return objects.withLock { $0[key].map(ObjectContent.bytes) ?? .missing }
    }

    func list(prefix: String, after: String?, _ body: ([ObjectVersion]) async throws -> Void) {}
    func size(of key: String) -> Int? { objects.withLock { $0[key]?.count } }
    func supportsLocks() -> Bool { false }
    func lock(of version: ObjectVersion) -> ObjectLock? { nil }
    func hasLegalHold(_ version: ObjectVersion) -> Bool? { false }
    func delete(_ version: ObjectVersion) { objects.withLock { $0[version.key] = nil } }
}

/// The content of an attachment.
struct TestContent {
    let bytes: Bytes

    init(_ count: Int, _ letter: UInt8 = 0x61) { bytes = Bytes(repeating: letter, count: count) }

    var data: String { Data(bytes).base64EncodedString() }
    var sha1: String {
        Data((try? SignatureHash.sha1.digest(of: bytes)) ?? []).base64EncodedString()
    }
    var sha256: Bytes { (try? Crypto.sha256(bytes)) ?? [] }

    /// As `FHIRClient.run` takes it.
    func attachment(_ more: String = "") -> String {
        "{'attachment':{'contentType':'text/plain','data':'\(data)'\(more)}}"
    }
}

/// A DocumentReference as `FHIRClient.run` takes it.
func letterText(_ id: String, _ contents: [String], _ more: String = "") -> String {
    "{'resourceType':'DocumentReference','id':'\(id)','status':'current'\(more),'content':[\(contents.joined(separator: ","))]}"
}

/// `withAccess` on an empty base that validates.
func withBucket(
    _ bucket: TestBucket?, partitions: Int? = nil,
    _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
) async throws {
    try await TestPartitions.$count.withValue(partitions) {
        try await withAccess(
            storing: [], { ($0.validation, $0.documents) = (.strict, bucket?.settings) }, test)
    }
}

extension JSONValue {
    /// Changes every object, from the inside outwards.
    func changingObjects(_ change: (inout JSONObject) -> Void) -> JSONValue {
        if let items = array { return .array(items.map { $0.changingObjects(change) }) }
        guard var object else { return self }
        object.mapValues { $1.changingObjects(change) }
        change(&object)
        return .object(object)
    }

    /// As SMART's Python client keeps a resource.
    var withoutPrimitiveExtensions: JSONValue { changingObjects { $0["_data"] = nil } }
}
