import AccessModel
import Primitives
import RecordModel
import WireProtocol

extension Spine_V1_FoundPatient {
    /// The base's patients are not the NHS's, and none of them has the NHS number (docs/formats/access.md).
    package var marksUnrelatedBase: Bool { id.isEmpty }
}

extension AuditSubject {
    package mutating func add(_ found: Spine_V1_FindPatientsResponse) {
        for patient in found.patients {
            guard let base = KeyspaceID(name: patient.base) else { continue }
            if patient.marksUnrelatedBase {
                unrelated.insert(base)
            } else {
                ids[base, default: []].insert(patient.id)
            }
        }
        for record in found.records {
            let parts = record.split(separator: "/", maxSplits: 1)
            guard parts.count == 2, let base = KeyspaceID(name: String(parts[0])) else { continue }
            keys[base, default: []].insert(Bytes(parts[1].utf8))
        }
        failures += found.failures
        warnings += found.warnings.filter { $0 != Self.unheldWarning }
        isUnheld = found.warnings.contains(Self.unheldWarning)
        if found.restoredMicroseconds > 0 {
            restored = UTCTime(microseconds: found.restoredMicroseconds)
        }
    }
}
