import Primitives
import RecordModel

/// Keeps a member from writing with an old copy of a partitioned base's unique parameters.
///
/// A write that replaces their marker puts a record into every partition, named after the replaced revision. Other
/// writes compare that it is absent, so they do not depend on partition 1.
enum UniqueFence: Sendable {
    /// With the marker's revision in the member's copy.
    case compare(Revision?)
    /// With the marker's revision before the write.
    case put(Revision?)

    private var key: Bytes {
        switch self {
        case .compare(let marker), .put(let marker):
            Bytes("$fence/unique/\(marker?.rawValue ?? 0)/".utf8)
        }
    }

    func add(to parts: inout [Int: WriteSet], of all: some Sequence<Int>, empty: WriteSet) {
        switch self {
        case .compare:
            for partition in Self.written(parts) {
                parts[partition]?.compares += Precondition.absent.compares(key)
            }
        case .put:
            for partition in all {
                parts[partition, default: empty].records.append(PutRequest(key: key, value: []))
            }
        }
    }

    /// After the parts have failed: whether the copy is old.
    func hasStopped(_ parts: [Int: WriteSet], _ db: Database) async throws(FHIRFailure) -> Bool {
        guard case .compare = self else { return false }
        let found = try await db.call(ScanCall(prefixes: [key]), inEach: Self.written(parts))
        return !found.values.joined().isEmpty
    }

    private static func written(_ parts: [Int: WriteSet]) -> [Int] {
        parts.compactMap { $1.resources.isEmpty && $1.deletions.isEmpty ? nil : $0 }
    }
}
