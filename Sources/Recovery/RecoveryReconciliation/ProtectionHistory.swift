import AccessModel
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// What the versions of an identity record, a Binary's protection or a base's choice of patients say must be in force
/// after a revert. It shares no code with the revert's `ProtectionTrail`.
struct ProtectionHistory {
    private static let ownerless: String = "the absence of an owner"
    private static let restriction: String = "a restriction"
    private static let strictness: String = "the label V"

    private let key: Bytes
    /// Those that the other writers have given, and have not removed.
    private var intended: Set<String> = []
    /// The last version that can be read.
    private var readable: Record?
    /// Those that an excluded write has added. An earlier revert may have brought them back.
    private var forged: Set<String> = []
    private var isDamaged: Bool = false
    private(set) var lastExcluded: RecordVersion?

    /// nil for any other record.
    init?(_ name: RecordName) {
        guard Self.follows(name.key[...], in: name.keyspace) else { return nil }
        key = name.key
        intended = protections(nil) ?? []
    }

    static func follows(_ key: ArraySlice<UInt8>, in group: KeyspaceID) -> Bool {
        group.isFHIR
            && (key.starts(with: IdentityRecord.prefix) || key.starts(with: BinaryProtection.prefix)
                || key.elementsEqual(BasePatients.key))
    }

    /// nil if the last version has all that it should have.
    var verdict: (kind: Account.Kind, note: String)? {
        guard !isDamaged else { return (.unaccounted, "it cannot be read") }
        let lost: [String] = intended.subtracting(protections(readable) ?? []).sorted()
        guard !lost.isEmpty else { return nil }
        // A letter that the revert has brought back may own the Binary.
        return (
            lost == [Self.ownerless] ? .doubtful : .unaccounted,
            "an excluded write has removed \(lost.joined(separator: ", "))"
        )
    }

    mutating func take(
        _ version: RecordVersion, isBase: Bool, _ task: Reconciliation, in group: KeyspaceID
    ) {
        let time: UTCTime = Authorship.Origin(version).time
        let isExcluded: Bool =
            !isBase && time <= task.scope.until && task.attack.covers(version, in: group)
        if isExcluded { lastExcluded = version }
        let record: Record? = version.content
        guard let new: Set<String> = protections(record) else { return isDamaged = true }
        defer { (readable, isDamaged) = (record, false) }
        let old: Set<String> = protections(readable) ?? []
        let isBinary: Bool = key.starts(with: BinaryProtection.prefix)
        if isBinary, version.isExpunge { return intended = [] }
        if isExcluded {
            forged.formUnion(new.subtracting(old))
            // The link of a patient's letter gives an owner that stays.
            let subjects: [Set<String>?] = [readable, record].map {
                try? BinaryProtection($0).subjects
            }
            if isBinary, subjects[0] != subjects[1] { intended.remove(Self.ownerless) }
            return
        }
        // These are the writes of the revert that is being checked.
        if version.authorship.kind == .revert, time > task.scope.until,
            time <= task.scope.recovered ?? time
        {
            return
        }
        let removed: Set<String> = isDamaged ? [] : old.subtracting(new)
        // `$unprotect` and `keyspace set` count even if an excluded write has already given the same value.
        let isUnprotect: Bool =
            isBinary && !isDamaged
            && (record?.value == readable?.value || !removed.isSubset(of: [Self.ownerless]))
        if key == BasePatients.key || isUnprotect || record == nil && !isDamaged { intended = new }
        intended.subtract(removed)
        if removed.contains(Self.restriction) { intended.remove(Self.strictness) }
        if !new.contains(Self.ownerless) { intended.remove(Self.ownerless) }
        if version.authorship.kind != .revert { forged.subtract(new.subtracting(old)) }
        intended.formUnion(new.subtracting(old).subtracting(forged))
    }

    /// In words; nil if the record cannot be read.
    private func protections(_ record: Record?) -> Set<String>? {
        var found: [String: Bool] = [:]
        var label = Demographics.Confidentiality.unrestricted
        if key == BasePatients.key {
            found["the base's link to PDS"] = BasePatients(stored: record?.value) == .nhs
        } else if key.starts(with: BinaryProtection.prefix) {
            guard let binary = try? BinaryProtection(record) else { return nil }
            label = binary.label
            found[Self.ownerless] = !binary.isOwned
            for name in binary.patients.union(binary.numbers) {
                found["the patient \(name)"] = true
            }
        } else if let record {
            guard let tree = (try? JSONParser.parse(record.value))?.object else { return nil }
            let patient: JSONObject = tree["patient"]?.object ?? JSONObject()
            label = .init(restrictionOf: patient)
            found["the label REDACTED"] = Demographics.Confidentiality(patient) == .invalidated
            found["a merge"] = PatientIdentity.successorLink(in: patient) != nil
            found["a death"] = PatientIdentity.isDead(patient)
        }
        found[Self.restriction] = label > .unrestricted
        found[Self.strictness] = label == .veryRestricted
        return Set(found.filter(\.value).keys)
    }
}
