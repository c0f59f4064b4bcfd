/// An active inferred relationship other than is-a.
package struct Attribute: Hashable, Sendable {
    package enum Value: Hashable, Sendable {
        case concept(Concept)
        /// A decimal number as the release spells it, without RF2's `#`.
        case number(String)
        case string(String)
        case boolean(Bool)
    }

    package let source: Concept
    package let type: Concept
    /// Attributes in group 0 are not grouped.
    package let group: Int
    package let value: Value
}

/// The attributes, sorted by source, group, type and value.
struct AttributeTable: Sendable {
    let starts: Column
    let sources: Column
    let groups: Column
    let types: Column
    /// A concept's number, or the number of concepts plus the index of a string as RF2 writes it.
    let values: Column
    let rowsByValue: Lists

    init(from reader: inout ColumnReader, concepts: Int, strings: Texts) throws(ReleaseError) {
        starts = try reader.starts(count: concepts)
        let count: Int = starts[concepts]
        sources = try reader.column(count: count, below: concepts)
        groups = try reader.column(count: count, below: 1 << 31)
        types = try reader.column(count: count, below: concepts)
        values = try reader.column(count: count, below: concepts + strings.count)
        rowsByValue = try reader.lists(count: concepts, below: count)
    }
}

extension Edition {
    /// Returns the attributes of a concept, in the order of their groups.
    package func attributes(of source: Concept) -> [Attribute] {
        attributeTable.starts.span(source.number).map(attribute)
    }

    /// Returns the attributes whose value is this concept.
    package func attributes(to value: Concept) -> [Attribute] {
        attributeTable.rowsByValue[value.number].map(attribute)
    }

    /// Visits the attributes of all concepts that have one of these types, in the order of their sources.
    package func forEachAttribute(ofTypes types: ConceptSet, _ visit: (Attribute) -> Void) {
        let column: Column = attributeTable.types
        for row in 0..<column.count where types.contains(Concept(number: column[row])) {
            visit(attribute(row))
        }
    }

    private func attribute(_ row: Int) -> Attribute {
        Attribute(
            source: Concept(number: attributeTable.sources[row]),
            type: Concept(number: attributeTable.types[row]), group: attributeTable.groups[row],
            value: value(attributeTable.values[row]))
    }

    private func value(_ stored: Int) -> Attribute.Value {
        if stored < conceptCount { return .concept(Concept(number: stored)) }
        let text: UnsafeRawBufferPointer = strings.bytes(stored - conceptCount)
        return switch text.first {
        case UInt8(ascii: "#"): .number(String(decoding: text.dropFirst(), as: UTF8.self))
        case UInt8(ascii: "\""):
            .string(String(decoding: text.dropFirst().dropLast(), as: UTF8.self))
        default: .boolean(text.first == UInt8(ascii: "t"))
        }
    }
}
