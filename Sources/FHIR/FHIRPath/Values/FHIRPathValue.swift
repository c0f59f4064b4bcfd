import FHIRSchema
import JSON

/// An item of a collection: part of a resource, or a value of a System type.
package enum FHIRPathValue: Sendable {
    case node(FHIRNode)
    case boolean(Bool)
    case integer(Int32)
    case string(String)
    indirect case decimal(ExactDecimal)
    indirect case temporal(Temporal)
    indirect case quantity(Quantity)
    /// The result of `type()`.
    case typeInfo(JSONObject)

    package var node: FHIRNode? {
        if case .node(let node) = self { node } else { nil }
    }

    /// The value that operators see: nil for a primitive without a value, and the node itself for
    /// a complex type other than Quantity.
    package var operand: FHIRPathValue? {
        guard case .node(let node) = self else { return self }
        return node.systemValue ?? (node.type.kind == .primitive ? nil : self)
    }

    /// `FHIR.HumanName`, `FHIR.dateTime`, `System.Boolean`.
    package var typeName: String {
        node.map { "FHIR." + $0.type.code } ?? "System." + (systemType?.name ?? "TypeInfo")
    }

    /// The JSON of a node, or the JSON that FHIR would use for a System value.
    package var json: JSONValue {
        switch self {
        case .node(let node): return node.json
        case .boolean(let value): return .bool(value)
        case .integer(let value): return .number(String(value))
        case .string(let value): return .string(value)
        case .decimal(let value): return .number(value.description)
        case .temporal(let value): return .string(value.description)
        case .typeInfo(let object): return .object(object)
        case .quantity(let quantity):
            var object = JSONObject()
            object["value"] = .number(quantity.value.description)
            object["unit"] = .string(quantity.unit.code)
            if let code = quantity.unit.ucumCode {
                object["system"] = .string(FHIRNode.ucumSystem)
                object["code"] = .string(code)
            }
            return .object(object)
        }
    }

    var systemType: SystemType? {
        switch self {
        case .node, .typeInfo: nil
        case .boolean: .boolean
        case .integer: .integer
        case .string: .string
        case .decimal: .decimal
        case .quantity: .quantity
        case .temporal(let value):
            value.kind == .time ? .time : value.kind == .date ? .date : .dateTime
        }
    }

    /// An Integer or Decimal as a decimal.
    var number: ExactDecimal? {
        switch self {
        case .integer(let value): ExactDecimal(Int(value))
        case .decimal(let value): value
        default: nil
        }
    }

    /// A Quantity, or a number as a quantity of unit `1`.
    var quantity: Quantity? {
        if case .quantity(let value) = self { value } else { number.map { Quantity($0) } }
    }

    /// Nil if the value does not fit FHIRPath's 32 bits.
    static func checked(integer: Int?) -> Self? {
        integer.flatMap { Int32(exactly: $0) }.map { .integer($0) }
    }
}

/// An ordered collection. Most have no item or one, and these need no allocation.
package struct FHIRPathCollection: RandomAccessCollection, ExpressibleByArrayLiteral, Sendable {
    private var head: FHIRPathValue?
    private var tail: [FHIRPathValue] = []

    package init() {}
    package init(_ item: FHIRPathValue?) { head = item }
    package init(items: some Sequence<FHIRPathValue>) { for item in items { append(item) } }
    package init(arrayLiteral items: FHIRPathValue...) { self.init(items: items) }

    init(boolean: Bool?) { if let boolean { head = .boolean(boolean) } }

    package var startIndex: Int { 0 }
    package var endIndex: Int { count }
    package var count: Int { isEmpty ? 0 : 1 + tail.count }
    package var first: FHIRPathValue? { head }
    package var isEmpty: Bool {
        if case .none = head { true } else { false }
    }

    package subscript(index: Int) -> FHIRPathValue { index == 0 ? head! : tail[index - 1] }

    package mutating func append(_ item: FHIRPathValue) {
        if isEmpty { head = item } else { tail.append(item) }
    }

    mutating func append(contentsOf other: Self) {
        if isEmpty { self = other } else { for item in other { tail.append(item) } }
    }
}
