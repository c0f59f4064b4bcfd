import AccessModel
import BackupRepository
import FHIRSearch
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

/// The identity records, protections of Binaries and choices of a base's patients that excluded writes have changed.
///
/// They are no steps of the plan, because most return with their Patients. The server writes only what is still missing.
final class RevertProtections {
    struct Entry: Sendable {
        var keyspace: KeyspaceID
        var key: Bytes
        /// `ProtectionTrail.value` and `valueWithAdditions`.
        var value, withAdditions: Bytes
        /// Of the last archived version.
        var revision: Int64
        /// Its first version may be the server's record of an earlier Patient.
        var mayBeRepair: Bool
        var isDamaged: Bool
    }

    /// By identity record: first how its Patient's excluded writes began, and then the entry.
    private let sorted: ExternalSorter
    private(set) var bases: Set<KeyspaceID> = []
    private(set) var count: Int = 0
    /// The first record that the cluster did not accept. It fails the revert only at its end, because an intruder could
    /// otherwise stop the other steps with one write.
    private(set) var refusal: BackupProblem?

    init(scratch: String) { sorted = ExternalSorter(scratch: scratch) }

    /// The key whose --prefix covers a protection; nil for any other record.
    static func subject(of key: ArraySlice<UInt8>) -> Bytes? {
        guard key.first == UInt8(ascii: "$") else { return nil }
        for (prefix, type) in [
            (IdentityRecord.prefix, "Patient/"), (BinaryProtection.prefix, "Binary/"),
        ] where key.starts(with: prefix) {
            return Bytes(type.utf8) + key.dropFirst(prefix.count)
        }
        return key.elementsEqual(BasePatients.key) ? BasePatients.key : nil
    }

    private static func place(_ keyspace: KeyspaceID, _ key: Bytes, rank: UInt8) -> ArraySlice<
        UInt8
    > {
        ArraySlice(keyspace.name.utf8) + [0] + key + [0, rank]
    }

    func add(_ entry: Entry) throws {
        var writer = ByteWriter()
        for field in [Bytes(entry.keyspace.name.utf8), entry.key, entry.value, entry.withAdditions]
        {
            writer.writeLengthPrefixed(field)
        }
        writer.write(entry.revision)
        writer.write(entry.mayBeRepair)
        writer.write(entry.isDamaged)
        try sorted.add(
            key: Self.place(entry.keyspace, entry.key, rank: 1), value: writer.bytes[...])
        bases.insert(entry.keyspace.whole)
        count += 1
    }

    /// Notes a Patient with excluded writes. Unless they have created it, the facts that they added to its record may be
    /// those of an honest version.
    func addPatient(_ id: ArraySlice<UInt8>, in keyspace: KeyspaceID, isCreated: Bool) throws {
        guard bases.contains(keyspace.whole) else { return }
        try sorted.add(
            key: Self.place(keyspace, IdentityRecord.prefix + id, rank: 0),
            value: [isCreated ? 1 : 0])
    }

    /// It may be repeated.
    func apply(
        _ writer: RevertWriter, _ permissions: RevertPermissions, where isWanted: (Entry) -> Bool
    ) async throws {
        let cursor = try sorted.cursor()
        var patient: (place: ArraySlice<UInt8>, isCreated: Bool)?
        try await RevertPlan.process { () -> RevertPlan.Step? in
            while let (place, value) = try cursor.next() {
                guard place.last == 1 else {
                    patient = (place.dropLast(), value.first == 1)
                    continue
                }
                let entry: Entry = try Entry(decoding: value)
                let isCreated: Bool? = patient?.place == place.dropLast() ? patient?.isCreated : nil
                let step: RevertPlan.Step = entry.step(isExact: isCreated ?? !entry.mayBeRepair)
                if isWanted(entry), permissions.allows(step) { return step }
            }
            return nil
        } with: { (step: RevertPlan.Step) -> String? in
            do {
                _ = try await writer.call(step)
                return nil
            } catch let error as SpineError
                where error.grpcStatus == EtcdError.precondition("").code
            {
                // A member of release 0.5.0 refuses every such step, also one that an operator has done by hand.
                let live: Record? = try await writer.live(step)
                let isRight: Bool =
                    ProtectionTrail.isReadable(live)
                    && ProtectionTrail(step.key, from: live, after: nil).value
                        == step.earlier?.value
                return isRight ? nil : error.message
            }
        } then: { step, cause in
            guard let cause, refusal == nil else { return }
            refusal = BackupProblem(
                .refused,
                "the other records are reverted, but \(String(decoding: step.key, as: UTF8.self).debugDescription) in \(step.keyspace.whole) cannot be put back (\(cause)); correct it with `spinectl put` or `del`, or finish the upgrade from release 0.5.0"
            )
        }
    }
}

extension RevertProtections.Entry {
    fileprivate init(decoding bytes: ArraySlice<UInt8>) throws {
        var reader = ByteReader(bytes)
        let fields: [Bytes] = try (0..<4).map { _ in Bytes(try reader.readLengthPrefixed("field")) }
        self.init(
            keyspace: KeyspaceID(nameOrShard: String(decoding: fields[0], as: UTF8.self)) ?? .fhir,
            key: fields[1], value: fields[2], withAdditions: fields[3],
            revision: try reader.read(Int64.self, "revision"),
            mayBeRepair: try reader.readBool("repair"), isDamaged: try reader.readBool("damage"))
    }

    func step(isExact: Bool) -> RevertPlan.Step {
        RevertPlan.Step(
            keyspace: keyspace, key: key, action: .restore, expected: revision,
            earlier: Record(
                key: key, value: isExact ? value : withAdditions,
                createRevision: Revision(revision),
                modRevision: Revision(revision), version: 1, timestamp: .zero))
    }
}
