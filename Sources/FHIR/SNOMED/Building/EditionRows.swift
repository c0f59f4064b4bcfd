/// The fields that every RF2 row has.
package struct RowState: Equatable, Sendable {
    package var module: UInt64
    /// A date such as 20250909.
    package var effectiveTime: Int32
    package var isActive: Bool

    package init(
        isActive: Bool = true, module: UInt64 = SCTID.coreModule, effectiveTime: Int32 = 20_020_131
    ) {
        (self.isActive, self.module, self.effectiveTime) = (isActive, module, effectiveTime)
    }
}

/// The rows from which `Release.build` makes an edition. They can be added in any order.
///
/// Of several rows with one identifier, the one with the latest effective time counts. Rows with the
/// identifier 0 have none, and all count.
package struct EditionRows {
    struct ConceptRow {
        let id: UInt64
        let status: UInt64
        let state: RowState
    }

    struct DescriptionRow {
        let id: UInt64
        let concept: UInt64
        let type: UInt64
        let caseSignificance: UInt64
        let state: RowState
        let language: Int32
        /// An index into `terms`.
        let term: Int32
    }

    struct RelationshipRow {
        let id: UInt64
        let source: UInt64
        let type: UInt64
        /// An identifier, or an index into `strings` if the value is concrete.
        let value: UInt64
        let state: RowState
        let group: Int32
        let isConcrete: Bool
    }

    struct MemberRow {
        let id: (high: UInt64, low: UInt64)
        let set: UInt64
        let component: UInt64
        let state: RowState
        /// An index into `patterns`.
        let pattern: Int32
        /// The index of its first value in `fieldValues`.
        let values: UInt32
    }

    var concepts: [ConceptRow] = []
    var descriptions: [DescriptionRow] = []
    var relationships: [RelationshipRow] = []
    var members: [MemberRow] = []
    var identifiers: [MemberRow] = []
    var patterns: [[ReferenceSet.Field]] = []
    /// Identifiers, integers and indexes into `strings`.
    var fieldValues: [UInt64] = []
    var strings: Interner = Interner()
    var tokens: Interner = Interner()
    var terms: ListBuilder<UInt32> = ListBuilder()
    /// The edition's date, if the module dependencies and the concepts do not give it.
    package var date: Int?
    /// Whether the rows come from files, and so must have one root and a name for every concept.
    var areFromRF2: Bool = false

    package init() {}

    package mutating func addConcept(
        _ id: UInt64, definitionStatus: UInt64 = SCTID.primitive, state: RowState = RowState()
    ) {
        concepts.append(ConceptRow(id: id, status: definitionStatus, state: state))
    }

    package mutating func addDescription(
        id: UInt64 = 0, concept: UInt64, term: String, type: UInt64 = SCTID.synonym,
        language: String = "en", caseSignificance: UInt64 = SCTID.caseInsensitive,
        state: RowState = RowState()
    ) {
        descriptions.append(
            DescriptionRow(
                id: id, concept: concept, type: type, caseSignificance: caseSignificance,
                state: state, language: Int32(strings.index(of: language.utf8)),
                term: Int32(terms.count)))
        var term: String = term
        term.withUTF8 { bytes in
            for token in bytes.split(separator: 0x20, omittingEmptySubsequences: false) {
                terms.values.append(UInt32(tokens.index(of: UnsafeBufferPointer(rebasing: token))))
            }
        }
        terms.endList()
    }

    package mutating func addRelationship(
        id: UInt64 = 0, source: UInt64, type: UInt64 = SCTID.isA, destination: UInt64,
        group: Int32 = 0, state: RowState = RowState()
    ) {
        relationships.append(
            RelationshipRow(
                id: id, source: source, type: type, value: destination, state: state, group: group,
                isConcrete: false))
    }

    /// - Parameter value: a concrete value as RF2 writes it: `#1.5`, `"text"`, `true` or `false`.
    package mutating func addRelationship(
        id: UInt64 = 0, source: UInt64, type: UInt64, value: String, group: Int32 = 0,
        state: RowState = RowState()
    ) {
        relationships.append(
            RelationshipRow(
                id: id, source: source, type: type, value: UInt64(strings.index(of: value.utf8)),
                state: state, group: group, isConcrete: true))
    }

    /// Adds a member of any reference set. A language reference set has the one field `acceptabilityId`.
    package mutating func addMember(
        id: UInt128 = 0, of set: UInt64, component: UInt64,
        fields: [(name: String, value: ReferenceSet.Value)] = [], state: RowState = RowState()
    ) {
        let start: Int = fieldValues.count
        let pattern: Int32 = index(
            of: fields.map { (name: String, value: ReferenceSet.Value) -> ReferenceSet.Field in
                switch value {
                case .component(let id):
                    fieldValues.append(id)
                    return ReferenceSet.Field(name, .component)
                case .integer(let number):
                    fieldValues.append(UInt64(truncatingIfNeeded: number))
                    return ReferenceSet.Field(name, .integer)
                case .string(let text):
                    fieldValues.append(UInt64(strings.index(of: text.utf8)))
                    return ReferenceSet.Field(name, .string)
                }
            })
        members.append(
            MemberRow(
                id: (UInt64(id >> 64), UInt64(truncatingIfNeeded: id)), set: set,
                component: component, state: state, pattern: pattern, values: UInt32(start)))
    }

    package mutating func addIdentifier(
        _ code: String, scheme: UInt64, concept: UInt64, state: RowState = RowState()
    ) {
        let text = UInt64(strings.index(of: code.utf8))
        identifiers.append(
            MemberRow(
                id: (scheme, text), set: scheme, component: concept, state: state,
                pattern: index(of: [ReferenceSet.Field("alternateIdentifier", .string)]),
                values: UInt32(fieldValues.count)))
        fieldValues.append(text)
    }

    mutating func index(of pattern: [ReferenceSet.Field]) -> Int32 {
        if let known = patterns.firstIndex(of: pattern) { return Int32(known) }
        patterns.append(pattern)
        return Int32(patterns.count - 1)
    }

    func fields(of member: MemberRow) -> [ReferenceSet.Field] { patterns[Int(member.pattern)] }

    func value(_ field: Int, of member: MemberRow) -> UInt64 {
        fieldValues[Int(member.values) + field]
    }
}
