/// The concepts of the dm+d edition whose codes are names: its classes and its attributes.
///
/// Every entry is a child of its class, so the filter `parent = VMP` selects the VMPs. A VMP is also
/// a child of its VTM, an AMP and a VMPP of their VMP, and an AMPP of its AMP and its VMPP.
package enum DMDCode: String, CaseIterable, Sendable {
    // The order of the cases is part of the file format.
    case vtm = "VTM"
    case vmp = "VMP"
    case amp = "AMP"
    case vmpp = "VMPP"
    case ampp = "AMPP"
    case ingredient = "INGREDIENT"
    case form = "FORM"
    case route = "ROUTE"
    case supplier = "SUPPLIER"
    case unit = "UOM"
    case hasIngredient = "ISID"
    case hasForm = "FORMCD"
    case hasRoute = "ROUTECD"
    case hasSupplier = "SUPPCD"
    /// A controlled VMP's category, as dm+d describes it.
    case controlledDrugCategory = "CATCD"

    /// These identifiers count from 1, and so are shorter than any of SNOMED CT.
    package var id: UInt64 { UInt64(Self.allCases.prefix { $0 != self }.count + 1) }

    init?(id: UInt64) {
        guard id >= 1, id <= Self.allCases.count else { return nil }
        self = Self.allCases[Int(id) - 1]
    }
}

/// A product's status under the Misuse of Drugs Regulations 2001.
package enum ControlledDrugCategory: Equatable, Sendable {
    case notControlled
    /// The schedule is from 1 to 5. The description is dm+d's, such as "Schedule 2 (CD)".
    case schedule(Int, description: String)
    /// The code is not that of a product in dm+d, or the release has no dm+d.
    case notInDMD

    /// Returns the schedule that a description of dm+d names.
    package static func schedule(in description: String) -> Int? {
        let words: [Substring] = description.split(separator: " ")
        guard words.count > 1, words[0] == "Schedule", let number = Int(words[1]) else {
            return nil
        }
        return (1...5).contains(number) ? number : nil
    }
}

extension Release {
    /// Returns the category of a VMP, AMP, VMPP or AMPP, or the strictest among a VTM's VMPs.
    /// The code may be a previous one.
    package func controlledDrugCategory(of code: String) -> ControlledDrugCategory {
        guard let dmd, let concept = dmd.concept(code: code) else { return .notInDMD }
        func isEntry(_ concept: Concept, of kind: DMDCode) -> Bool {
            dmd.parents(of: concept).contains { dmd.id(of: $0) == kind.id }
        }
        var isProduct: Bool = false
        var vmps: [Concept] = []
        // The importer links each previous code directly to the current one.
        for current in [concept] + dmd.associations(from: concept).map(\.target) {
            if isEntry(current, of: .vtm) {
                vmps += dmd.children(of: current)
            } else if [.vmp, .amp, .vmpp, .ampp].contains(where: { isEntry(current, of: $0) }) {
                vmps += dmd.ancestors(of: current, includingSelf: true)
            } else {
                continue
            }
            isProduct = true
        }
        let schedules: [(Int, String)] = vmps.flatMap(dmd.attributes(of:)).compactMap {
            guard dmd.id(of: $0.type) == DMDCode.controlledDrugCategory.id,
                case .string(let text) = $0.value
            else { return nil }
            return ControlledDrugCategory.schedule(in: text).map { ($0, text) }
        }
        guard let strictest = schedules.min(by: <) else {
            return isProduct ? .notControlled : .notInDMD
        }
        return .schedule(strictest.0, description: strictest.1)
    }
}
