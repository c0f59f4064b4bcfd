import Cryptography
import FHIRSearch
import Primitives
import RecordModel
import RecoveryAnalysis

/// The records of revoked certificates that the server has stored in some archived transactions. A restore adds them,
/// because the authority's current list may lack a certificate that has expired since.
struct LaterRevocations {
    /// The server stores at most 64 MiB.
    private var values: [Bytes: Bytes] = [:]

    var isEmpty: Bool { values.isEmpty }
    /// By key, which is the value's hash.
    var rows: [(key: Bytes, value: Bytes)] {
        values.sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }

    /// A forged record could stop any prescriber, so a client's or an untrusted one does not count.
    ///
    /// - Returns: whether the transaction has a record that no earlier one had.
    mutating func note(_ transaction: ArchivedTransaction) -> Bool {
        guard transaction.isTrusted, transaction.actor == nil else { return false }
        let before = values.count
        for change in transaction.changes where change.after.key.starts(with: Revocation.keyPrefix)
        {
            guard let value = change.after.content?.value,
                (try? Revocation.key(of: value)) == change.after.key
            else { continue }
            values[change.after.key] = value
        }
        return values.count > before
    }
}
