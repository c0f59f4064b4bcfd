import Primitives
import RecordModel
import RecordStore

/// A restored cluster may be a drill, or not yet checked. It delivers no FHIR notifications until an operator writes
/// this record of the `system` keyspace (`spinectl snapshot release`).
package enum RestoreRelease {
    package static let key = Bytes("restore/released".utf8)

    /// Identifies the keyspace's last restore; nil if it was never restored.
    package static func value(for reader: RecordReader) -> Bytes? {
        reader.skippedRevisions.isEmpty ? nil : Bytes("\(reader.skippedRevisions.end)".utf8)
    }
}

extension Store {
    /// Whether FHIR notifications may be delivered, as far as this member has applied. False if that is not known.
    package func isReleased(_ context: RequestContext) async -> Bool {
        guard
            case .success(let restore) = await value(
                .serializable, context.with(.fhir), RestoreRelease.value(for:))
        else { return false }
        guard let restore else { return true }
        let released = await value(.serializable, context.with(.system)) {
            try? $0.record(RestoreRelease.key)?.value
        }
        return (try? released.get()) == restore
    }
}
