/// One code system of a release. Identifiers are `UInt64`, and dates are numbers such as 20250909.
package final class Edition: Sendable {
    package enum System: String, Sendable {
        case snomed = "http://snomed.info/sct"
        case dmd = "https://dmd.nhs.uk"
    }

    package let system: System
    /// The module that names a SNOMED CT edition. It is 0 for dm+d.
    package let module: UInt64
    package let date: Int
    /// The language reference sets that choose a display when the caller names none, best first.
    package let defaultDialects: [UInt64]
    package let allConcepts: ConceptSet
    package let activeConcepts: ConceptSet
    /// These are in the order of their identifiers, and include the language reference sets.
    package let referenceSets: [ReferenceSet]
    /// The alternate identifiers, as a set for each scheme with the field `alternateIdentifier`.
    package let identifierSchemes: [ReferenceSet]

    private let ids: Column
    private let numbersByID: Column
    private let states: RowStates
    private let definitionStatuses: Column
    let hierarchy: Hierarchy
    /// The strings of concrete values, language codes and members' fields, sorted.
    let strings: Texts
    let attributeTable: AttributeTable
    let descriptionTable: DescriptionTable
    let searchTable: SearchTable
    private let owner: any AnyObject & Sendable

    init(_ system: System, from reader: inout ColumnReader, owner: any AnyObject & Sendable)
        throws(ReleaseError)
    {
        self.system = system
        self.owner = owner
        let header: Column = try reader.column(count: 2)
        (module, date) = (header.wide(0), header[1])
        let dialects: Column = try reader.column()
        defaultDialects = dialects.indices.map(dialects.wide)
        ids = try reader.column()
        let count: Int = ids.count
        numbersByID = try reader.column(count: count, below: count)
        states = try RowStates(from: &reader, count: count)
        definitionStatuses = try reader.column(count: count)
        hierarchy = try Hierarchy(from: &reader, concepts: count)
        strings = try reader.texts()
        attributeTable = try AttributeTable(from: &reader, concepts: count, strings: strings)
        descriptionTable = try DescriptionTable(from: &reader, concepts: count, strings: strings)
        searchTable = try SearchTable(from: &reader, concepts: count)
        referenceSets = try ReferenceSet.all(
            from: &reader, concepts: count, strings: strings, owner: owner)
        identifierSchemes = try ReferenceSet.all(
            from: &reader, concepts: count, strings: strings, owner: owner)
        var (all, active): (ConceptSet, ConceptSet) = (ConceptSet(), ConceptSet())
        all.insert(numbers: 0..<count)
        for number in 0..<count where states.active[number] != 0 {
            active.insert(Concept(number: number))
        }
        (allConcepts, activeConcepts) = (all, active)
    }

    /// The edition's URI with its date for SNOMED CT, and the date alone for dm+d.
    package var version: String {
        system == .snomed ? "\(system.rawValue)/\(module)/version/\(date)" : String(date)
    }

    package var conceptCount: Int { ids.count }
    package var descriptionCount: Int { descriptionTable.ids.count }
    /// The number of active is-a and attribute relationships.
    package var relationshipCount: Int {
        hierarchy.parents.values.count + attributeTable.types.count
    }

    package func concept(id: UInt64) -> Concept? {
        let index: Int = numbersByID.indices.partition { ids.wide(numbersByID[$0]) >= id }
        guard index < ids.count, ids.wide(numbersByID[index]) == id else { return nil }
        return Concept(number: numbersByID[index])
    }

    /// Finds the concept of a FHIR code: an identifier, or in dm+d also a name such as `VMP`.
    package func concept(code: String) -> Concept? {
        let id: UInt64? =
            SCTID.parse(code.utf8) ?? (system == .dmd ? DMDCode(rawValue: code)?.id : nil)
        return id.flatMap(concept(id:))
    }

    package func id(of concept: Concept) -> UInt64 { ids.wide(concept.number) }

    package func code(of concept: Concept) -> String {
        let id: UInt64 = id(of: concept)
        return (system == .dmd ? DMDCode(id: id)?.rawValue : nil) ?? String(id)
    }

    package func isActive(_ concept: Concept) -> Bool { activeConcepts.contains(concept) }
    package func module(of concept: Concept) -> UInt64 { states.modules.wide(concept.number) }
    /// Returns 0 for a row that has no date.
    package func effectiveTime(of concept: Concept) -> Int { states.times[concept.number] }

    /// Returns `SCTID.primitive` or `SCTID.defined`.
    package func definitionStatus(of concept: Concept) -> UInt64 {
        definitionStatuses.wide(concept.number)
    }
}

/// The columns that every kind of RF2 row has.
struct RowStates: Sendable {
    let active: Column
    let modules: Column
    let times: Column

    init(from reader: inout ColumnReader, count: Int) throws(ReleaseError) {
        active = try reader.column(count: count)
        modules = try reader.column(count: count)
        times = try reader.column(count: count)
    }
}
