/// A compartment of R4 4.0.1: the resources that belong to one patient, encounter and so on.
package struct CompartmentDefinition: Sendable {
    /// The type of the resource that owns the compartment.
    package let code: String
    package let url: String
    /// For each resource type in the compartment, the codes of the search parameters that link it
    /// to the owner. The code `{def}` stands for the owner itself.
    package let parameters: [String: [String]]

    fileprivate static let r4 = TableRow.sections(of: CompartmentTable.text, tag: "C").map {
        head, rows in
        CompartmentDefinition(
            code: head[1], url: head[2],
            parameters: Dictionary(uniqueKeysWithValues: rows.map { ($0[1], $0.fields(from: 2)) }))
    }
}

extension Schema {
    package var compartments: [CompartmentDefinition] { CompartmentDefinition.r4 }

    package func compartment(code: String) -> CompartmentDefinition? {
        compartments.first { $0.code == code }
    }
}
