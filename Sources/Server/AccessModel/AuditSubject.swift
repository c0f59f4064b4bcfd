import Primitives
import RecordModel

/// One person, by all the names that the audit log may have for them.
package struct AuditSubject: Sendable {
    /// Stands for a caller who is a different patient.
    package static let otherPatient = "another patient"

    /// Among the warnings of a lookup, it stands for `isUnheld`.
    package static let unheldWarning =
        "no Patient has this NHS number now. If one had it, and was deleted or changed without an audit entry that names the number, search by that Patient's id"

    /// Ids and NHS numbers that count in every base but the `unrelated` ones.
    package var everywhere: Set<String>
    /// The bases whose patients are not the NHS's, and in which an id may equal the NHS number by chance.
    package var unrelated: Set<KeyspaceID> = []
    /// Otherwise an id means something only within its base.
    package var ids: [KeyspaceID: Set<String>] = [:]
    /// Patients that had one of the person's NHS numbers until a time. Later they may stand for somebody else.
    package var formerIDs: [KeyspaceID: [String: UTCTime]] = [:]
    /// No Patient is known to have the NHS number now, so only the log can lead from it to an id.
    package var isUnheld = false
    /// The person's resources, for entries that do not say whose their keys are.
    package var keys: [KeyspaceID: Set<Bytes>] = [:]
    /// The lookups that failed, with their causes.
    package var failures: [String] = []
    package var warnings: [String] = []
    /// When one of the bases was last restored. Earlier requests are in the log of the backup's source.
    package var restored: UTCTime?

    package init(everywhere: Set<String> = []) { self.everywhere = everywhere }

    package var allIDs: Set<String> {
        everywhere.union(ids.values.joined()).union(formerIDs.values.flatMap(\.keys))
    }

    package func ids(in base: KeyspaceID) -> Set<String> {
        (unrelated.contains(base.whole) ? [] : everywhere).union(ids[base.whole] ?? [])
    }

    /// At the entry's time.
    package func ids(for entry: AuditEntry) -> Set<String> {
        guard let former = formerIDs[entry.keyspace.whole] else { return ids(in: entry.keyspace) }
        return ids(in: entry.keyspace).union(former.filter { entry.time <= $0.value }.keys)
    }

    package func matches(_ entry: AuditEntry) -> Bool {
        let own = ids(for: entry)
        if entry.patients.contains(where: own.contains) { return true }
        guard entry.keyspace.isFHIR else { return false }
        // The key-value APIs can read the same resources, and know no compartments.
        let patients = Self.patientKeys(own)
        if entry.keys.contains(where: { patients.contains(where: $0.contains) }) { return true }
        guard let records = keys[entry.keyspace.whole], entry.mayLackPatients else { return false }
        return entry.keys.contains {
            $0.end == .single ? records.contains($0.lower) : records.contains(where: $0.contains)
        }
    }

    /// An entry that matches, with nothing of other patients.
    package func redacting(_ entry: AuditEntry) -> AuditEntry {
        let own = ids(for: entry)
        let original = AuditDetail(of: entry)
        var (shown, detail) = (entry, original)
        shown.patients = entry.patients.filter(own.contains)
        let isSole: Bool =
            !shown.patients.isEmpty && shown.patients == entry.patients && detail.omission == nil
        shown.keys = ownKeys(of: entry, isSole: isSole)
        shown.uses = [:]
        for range in shown.keys {
            shown.uses[range.lower] = entry.uses[range.lower]
            shown.uses[range.lower]?.patients.formIntersection(own)
        }

        // The cause can name a resource.
        if detail.omission != nil { detail.omission = "they could not all be worked out" }
        let isShared: Bool =
            shown.keys.isEmpty
            || entry.uses.values.contains {
                !$0.patients.isEmpty && $0.patients.isDisjoint(with: own)
            }
        for field in [AuditDetail.Field.emergency, .reason]
        where detail[field] != nil && !isSole && isShared {
            detail[field] = "withheld, because the request also concerned other patients"
        }
        let user: [Substring] = detail[.fhirUser]?.split(separator: "/").suffix(2) ?? []
        let caller: String? =
            user.count == 2 && user[0] == "Patient" ? String(user[1]) : detail[.asPatient]
        if let caller, !own.contains(caller) {
            (shown.actor, shown.address) = (Self.otherPatient, "")
            for field in [AuditDetail.Field.fhirUser, .name, .asPatient] { detail[field] = nil }
        }
        if detail != original { shown.detail = detail.text }
        return shown
    }

    /// - Parameter isSole: the entry concerns nobody else, so its keys without a patient can be shown.
    private func ownKeys(of entry: AuditEntry, isSole: Bool) -> [KeyRange] {
        let own = ids(for: entry)
        let (patients, records) = (Self.patientKeys(own), keys[entry.keyspace.whole] ?? [])
        var seen: Set<KeyRange> = []
        return entry.keys.flatMap { range -> [KeyRange] in
            guard range.end == .single else {
                // A range's bounds may be other patients' keys, so only the types are shown.
                let slash = UInt8(ascii: "/")
                return patients.union(records).filter(range.contains)
                    .map { key -> Bytes in Bytes(key.prefix { $0 != slash }) + [slash] }
                    .sorted { $0.lexicographicallyPrecedes($1) }.map(KeyRange.prefix)
            }
            if range.lower.starts(with: "Patient/".utf8) {
                return patients.contains(range.lower) ? [range] : []
            }
            let owners: Set<String> = entry.uses[range.lower]?.patients ?? []
            let isOwn: Bool =
                owners.isEmpty
                ? isSole || records.contains(range.lower) : !owners.isDisjoint(with: own)
            return isOwn ? [range] : []
        }.filter { seen.insert($0).inserted }
    }

    private static func patientKeys(_ ids: Set<String>) -> Set<Bytes> {
        Set(ids.map { Bytes("Patient/\($0)".utf8) })
    }
}

/// The findings of one pass over the log for a patient, beside the entries that match.
///
/// Listing a whole record is costly and seldom needed, so a search starts without its keys, and is repeated with them.
package struct AuditSurvey: Sendable {
    /// Some entry has keys that may be the patient's, and does not say so.
    package private(set) var needsKeys = false
    /// Reads and writes that do not match, and whose patients could not all be worked out.
    package private(set) var unresolved = 0
    /// The resources that entries file under the patient. They include deleted ones.
    private var keys: [KeyspaceID: Set<Bytes>] = [:]

    /// Patients that were deleted while they had one of the person's NHS numbers.
    private var deleted: [KeyspaceID: Set<String>] = [:]
    /// Patients from which an update has removed such a number, with its time.
    package private(set) var renumbered: [KeyspaceID: [String: UTCTime]] = [:]
    /// Some entry names the patient, whatever the filter's other criteria are.
    package private(set) var hasEntries = false

    package init() {}

    package var hasFormerPatients: Bool { !deleted.isEmpty || !renumbered.isEmpty }

    package func addingFormerPatients(to subject: AuditSubject) -> AuditSubject {
        var subject = subject
        subject.ids.merge(deleted) { $0.union($1) }
        subject.formerIDs = renumbered
        return subject
    }

    /// A Patient is filed under an NHS number only by the write that ends its hold on it (docs/formats/access.md).
    private mutating func addFormer(
        _ key: Bytes, _ use: RecordUse, of entry: AuditEntry, own: Set<String>
    ) {
        guard key.starts(with: "Patient/".utf8) else { return }
        let (id, base) = (String(decoding: key.dropFirst(8), as: UTF8.self), entry.keyspace.whole)
        guard !own.contains(id), use.patients.contains(id) else { return }
        if use.actions.contains(.delete) {
            deleted[base, default: []].insert(id)
        } else if use.actions.contains(.update) {
            renumbered[base, default: [:]][id] = max(
                entry.time, renumbered[base]?[id] ?? entry.time)
        }
    }

    package mutating func add(_ entry: AuditEntry, _ filter: AuditFilter) {
        guard entry.isAboutResources, let patient = filter.patient else { return }
        let own = patient.ids(for: entry)
        hasEntries = hasEntries || entry.patients.contains(where: own.contains)
        for (key, use) in entry.uses where !use.patients.isDisjoint(with: own) {
            keys[entry.keyspace.whole, default: []].insert(key)
            addFormer(key, use, of: entry, own: own)
        }
        guard !own.isEmpty, filter.matchesAnyPatient(entry) else { return }
        let matches = patient.matches(entry)
        if !matches, entry.kind != .denied, AuditDetail(of: entry).omission != nil {
            unresolved += 1
        }
        guard !needsKeys, entry.mayLackPatients || matches && !own.isSuperset(of: entry.patients)
        else { return }
        needsKeys = entry.keys.contains {
            $0.end != .single
                || !$0.lower.starts(with: "Patient/".utf8) && entry.use(of: $0).patients.isEmpty
        }
    }

    package func addingKeys(to subject: AuditSubject) -> AuditSubject {
        var subject = subject
        subject.keys.merge(keys) { $0.union($1) }
        return subject
    }
}
