import Primitives
import RecordModel

/// The key-value API cannot apply the record policy to each record, so it needs the policy's rights for all of them
/// (docs/reference/record-policy.md).
extension Privileges {
    /// In a FHIR base: the server's own records, and every key that starts with a capital, as resources do.
    private static let recordKeys = KeySet([
        .prefix(Bytes("$".utf8)), KeyRange(key: Bytes("A".utf8), rangeEnd: Bytes("[".utf8)),
    ])
    /// `backup revert` undoes its deletion with a key-value write.
    private static let uniqueMark = KeyRange.key(Bytes("$unique".utf8))
    /// It is a setting of the base, which `spinectl keyspace` reads and writes.
    private static let patientsMark = KeyRange.key(BasePatients.key)

    /// The right that a read needs while the policy is enforced. The base's administrators need none, and neither does
    /// the role `recovery`, which compares records in a revert.
    package func recordRight(reading ranges: [KeyRange], in keyspace: KeyspaceID) -> ServiceGrant
        .RecordRight?
    {
        guard keyspace.isFHIR, !writable(in: keyspace).isEverything, !duties.contains(.recover)
        else { return nil }
        return ranges != [Self.patientsMark] && ranges.contains(where: Self.recordKeys.intersects)
            ? .restricted : nil
    }

    /// The right that a write needs while the policy is enforced.
    package func recordRight(writing ranges: [KeyRange], in keyspace: KeyspaceID) -> ServiceGrant
        .RecordRight?
    {
        guard keyspace.isFHIR, !isRoot || ranges != [Self.patientsMark] else { return nil }
        let checked = duties.contains(.recover) ? ranges.filter { $0 != Self.uniqueMark } : ranges
        return checked.contains(where: Self.recordKeys.intersects) ? .override : nil
    }

    package func denial(needing right: ServiceGrant.RecordRight?) -> AccessDenial? {
        guard isUnderRecordPolicy, let right, !services.rights.contains(right) else { return nil }
        return .permissionDenied(.record(right))
    }
}
