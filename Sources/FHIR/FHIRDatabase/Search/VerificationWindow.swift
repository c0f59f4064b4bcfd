import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// The fingerprints of the entries that the verification of a restored index reaches next.
///
/// It only saves reads: the verification looks up every entry that it does not find here.
final class VerificationWindow: Sendable {
    /// Their fingerprints take 64 MiB. The windows of a process share it, and a group with more records takes several in turn.
    static let recordsMax: Int = 6_000_000
    private static let inUse = Atomic<Int>(0)

    private let scan: Mutex<FingerprintScan>
    private let fingerprints = Mutex<Set<UInt64>>([])

    init(from key: Bytes) {
        let hash = KeyedHash(UInt64.random(in: 0 ... .max), UInt64.random(in: 0 ... .max))
        scan = Mutex(FingerprintScan(from: key, hash: hash))
        Self.inUse.add(1, ordering: .relaxed)
    }

    deinit { Self.inUse.subtract(1, ordering: .relaxed) }

    var isFilled: Bool { scan.withLock { $0.isFinished } }

    func covers(_ key: Bytes) -> Bool { scan.withLock { $0.covers(key) } }

    /// Whether the record's entry had exactly these terms.
    func hasEntry(of record: Record, with terms: [Bytes]) -> Bool {
        let fingerprint: UInt64 = scan.withLock { $0.fingerprint(of: record, with: terms) }
        return fingerprints.withLock { $0.contains(fingerprint) }
    }

    /// Takes one step towards `isFilled`.
    func fill(from partition: Partition, recordsMax: Int) async throws(FHIRFailure) {
        let share: Int = recordsMax / Self.inUse.load(ordering: .relaxed)
        let before: FingerprintScan = scan.withLock { $0 }
        let step: (scan: FingerprintScan, found: [UInt64]) = try await partition.withReader(
            linearizable: false
        ) { reader in
            var after: FingerprintScan = before
            let found: [UInt64] = try after.advance(reader, recordsMax: share)
            return ((scan: after, found: found), 0)
        }
        scan.withLock { $0 = step.scan }
        guard !step.found.isEmpty else { return }
        let records: Int = step.scan.records
        fingerprints.withLock { known in
            known.reserveCapacity(records)
            // Clients may have created any number of records since the count.
            known.formUnion(step.found.prefix(records - known.count))
        }
    }
}
