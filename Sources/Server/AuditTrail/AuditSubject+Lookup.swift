import AccessModel
import Primitives
import RecordModel
import WireProtocol

extension AuditSubject {
    package mutating func add(_ found: Spine_V1_FindPatientsResponse) {
        for patient in found.patients {
            guard let base = KeyspaceID(name: patient.base) else { continue }
            ids[base, default: []].insert(patient.id)
        }
        for record in found.records {
            let parts = record.split(separator: "/", maxSplits: 1)
            guard parts.count == 2, let base = KeyspaceID(name: String(parts[0])) else { continue }
            keys[base, default: []].insert(Bytes(parts[1].utf8))
        }
        failures += found.failures
        for warning in found.warnings where warning != Self.unheldWarning {
            if warning.hasSuffix(Self.unrelatedWarning),
                let base = KeyspaceID(name: String(warning.prefix { $0 != ":" }))
            {
                unrelated.insert(base)
            } else {
                warnings.append(warning)
            }
        }
        isUnheld = found.warnings.contains(Self.unheldWarning)
        if found.restoredMicroseconds > 0 {
            restored = UTCTime(microseconds: found.restoredMicroseconds)
        }
    }
}
