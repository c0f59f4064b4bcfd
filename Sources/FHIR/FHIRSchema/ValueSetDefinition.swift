/// The value set of a required binding, expanded.
package final class ValueSetDefinition: Sendable {
    package struct Include: Sendable {
        package let system: String
        /// Without abstract codes. Empty if R4 does not list the codes of the system.
        package let codes: [String]
    }

    /// The canonical URL, without a version.
    package let url: String
    package let includes: [Include]
    /// False for MIME types, currencies, UCUM units and one LOINC answer list. R4 does not list
    /// their codes, so `contains` cannot decide membership.
    package let isEnumerated: Bool
    private let codesByInclude: [NameTable<Bool>]

    init(url: String, includes: [Include]) {
        self.url = url
        self.includes = includes
        isEnumerated = !includes.isEmpty && includes.allSatisfy { !$0.codes.isEmpty }
        codesByInclude = includes.map { NameTable($0.codes.map { ($0, true) }) }
    }

    /// Whether the code is listed for any system. Codes are case-sensitive.
    package func contains(code: String) -> Bool {
        codesByInclude.contains { $0[code] != nil }
    }

    package func contains(system: String, code: String) -> Bool {
        includes.indices.contains {
            includes[$0].system == system && codesByInclude[$0][code] != nil
        }
    }
}
