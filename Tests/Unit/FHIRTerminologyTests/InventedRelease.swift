import FHIRTerminology
import JSON
import SNOMED

let snomed = "http://snomed.info/sct"
let dmd = "https://dmd.nhs.uk"

extension EditionRows {
    mutating func add(_ id: UInt64, _ term: String, under parents: UInt64..., isActive: Bool = true)
    {
        addConcept(id, state: RowState(isActive: isActive))
        addDescription(concept: id, term: term)
        for parent in parents { addRelationship(source: id, destination: parent) }
    }

    mutating func retire(_ id: UInt64, for successors: UInt64...) {
        add(id, "Retired", isActive: false)
        for successor in successors {
            addMember(
                of: successors.count == 1 ? SCTID.sameAs : SCTID.possiblyEquivalentTo,
                component: id,
                fields: [("targetComponentId", .component(successor))])
        }
    }
}

/// A release with invented identifiers. The two editions share amoxicillin and its capsule.
///
/// - Parameter isLater: moves aspirin under penicillin.
func inventedRelease(isLater: Bool = false) throws -> Release {
    var rows = EditionRows()
    rows.date = isLater ? 20_260_701 : 20_260_101
    rows.add(SCTID.root, "Root")
    rows.add(410_662_002, "Concept model attribute", under: SCTID.root)
    rows.add(100_001, "Drug", under: SCTID.root)
    rows.add(100_002, "Penicillin", under: 100_001)
    rows.add(100_003, "Amoxicillin", under: 100_002)
    rows.add(100_004, "Aspirin", under: isLater ? 100_002 : 100_001)
    rows.add(100_005, "Amoxicillin capsule", under: 100_003)
    rows.add(100_006, "Has form", under: 410_662_002)
    rows.retire(200_001, for: 100_003)
    rows.retire(200_002, for: 200_001)
    rows.retire(200_003, for: 100_003, 100_004)
    rows.retire(200_004)
    rows.retire(200_005, for: 100_004)
    rows.retire(200_006, for: 200_007)
    rows.retire(200_007, for: 200_006)
    var medicines = EditionRows()
    medicines.date = 20_260_101
    for kind in [DMDCode.vtm, .vmp, .amp] { medicines.add(kind.id, kind.rawValue) }
    medicines.add(100_003, "Amoxicillin", under: DMDCode.vtm.id)
    medicines.add(100_005, "Amoxicillin capsules", under: DMDCode.vmp.id, 100_003)
    medicines.add(300_001, "Amoxil capsules", under: DMDCode.amp.id, 100_005)
    medicines.retire(300_002, for: 100_005)
    return try Release(bytes: Release.build(snomed: rows, dmd: medicines).bytes)
}
