import FHIRCore
import FHIRSchema
import JSON

/// The state that only the expressions of a view have.
struct RowContext {
    /// `%rowIndex`.
    var index = 0
    /// Absolute references that start with this are local. It ends with a slash.
    var base: String
    var patient: ViewEnvironment.PatientLookup
    var memberOf: ViewEnvironment.CodeLookup?
}

/// The functions that SQL on FHIR adds to FHIRPath.
extension Evaluator {
    mutating func viewFunction(_ function: Function, _ input: Items, _ argument: Items?)
        throws(FHIRPathError) -> Items
    {
        var keys = Items()
        switch function {
        case .getResourceKey:
            for item in input {
                guard let node = item.node, node.type.kind == .resource else {
                    throw item.mismatch(function.label, "a resource")
                }
                // The id of a contained resource may also be that of a stored one.
                if node.container === node, let id = node.json["id"]?.string {
                    keys.append(.string(id))
                }
            }
        case .getReferenceKey:
            let type = try argument?.string(for: function.label)
            for item in input {
                guard let node = item.node, node.type.code == "Reference" else {
                    throw item.mismatch(function.label, "a Reference")
                }
                guard let text = node.json["reference"]?.string else { continue }
                try budget.charge(bytes: text.utf8.count)
                if let id = key(of: text, type: type) { keys.append(.string(id)) }
            }
        case .getCurrentNhsNumber, .getPseudonym:
            for item in input {
                let reference: JSONValue = try Self.patientReference(item, for: function)
                try budget.charge(Self.patientSteps)
                if let text = row?.patient(reference, function == .getPseudonym) {
                    keys.append(.string(text))
                }
            }
        default:
            let digits = try argument?.integer(for: function.label)
            guard let item = try input.single(for: function.label), argument == nil || digits != nil
            else { return Items() }
            return Items(try boundary(function, of: item, digits: digits))
        }
        return keys
    }

    /// This bounds the patients that one resource can ask for.
    private static let patientSteps: Int = 200

    /// A Reference with only the elements that can name a patient.
    private static func patientReference(_ item: FHIRPathValue, for function: Function)
        throws(FHIRPathError) -> JSONValue
    {
        var (reference, identifier): (JSONObject, JSONValue?) = (JSONObject(), nil)
        switch item.node {
        case let node? where node.type.code == "Reference":
            for name in ["reference", "type"] { reference[name] = node.json[name] }
            identifier = node.json["identifier"]
        case let node? where node.type.code == "Identifier": identifier = node.json
        // The id of a contained or bundled Patient may also be that of a stored one.
        case let node? where node.type.code == "Patient" && node.parent == nil:
            reference["reference"] = .string("Patient/" + (node.json["id"]?.string ?? ""))
        default:
            throw item.mismatch(
                function.label, "a Reference, an Identifier or the view's own Patient")
        }
        if let system = identifier?["system"], let value = identifier?["value"] {
            reference["identifier"] = ["system": system, "value": value]
        }
        return .object(reference)
    }

    /// Refuses an operation whose result a comparator leaves open. FHIRPath makes it empty, which would drop a row.
    @inline(never)
    mutating func checkDecided(_ operation: Operator, _ left: Items, _ right: Items)
        throws(FHIRPathError)
    {
        try budget.charge((left.count + right.count) / 8)
        guard left.contains(where: \.hasComparator) || right.contains(where: \.hasComparator)
        else { return }
        switch operation {
        case .and, .or, .xor, .implies, .union, .concatenate: return
        default: try budget.charge(left.count * right.count * Quantity.conversionSteps)
        }
        for a in left.compactMap(\.operand) {
            for b in right.compactMap(\.operand) where a.hasComparator || b.hasComparator {
                let orders: [Int] = a.possibleOrders(with: b)
                let isOpen: Bool =
                    switch operation {
                    // Two that have comparators are compared element by element.
                    case .equal, .notEqual, .equivalent, .notEquivalent, .in, .contains:
                        a.hasComparator != b.hasComparator && orders.contains(0)
                    case _ where operation.precedence == Operator.less.precedence:
                        try operation.compare(a, b) == nil && !orders.isEmpty
                    default: true
                    }
                if isOpen { throw .undecided(operation.label) }
            }
        }
    }

    /// The id in a literal reference to a resource of this server.
    private func key(of reference: String, type: String?) -> String? {
        let base = row?.base ?? ""
        let relative = reference.utf8.dropFirst(
            reference.utf8.starts(with: base.utf8) ? base.utf8.count : 0)
        guard
            case .relative(let named, let id, _) = ReferenceTarget(
                String(decoding: relative, as: UTF8.self)), type ?? named == named
        else { return nil }
        return id
    }

    private mutating func boundary(_ function: Function, of item: FHIRPathValue, digits: Int?)
        throws(FHIRPathError) -> FHIRPathValue?
    {
        let isHigh = function == .highBoundary
        var item: FHIRPathValue? = item
        if let period = item?.node, period.type.code == "Period" {
            item = period.children(named: isHigh ? "end" : "start").first
        }
        guard let value = try item?.operand(charging: &budget) else { return nil }
        switch value {
        case .temporal(let time):
            return time.boundary(isHigh: isHigh, digits: digits).map { .temporal($0) }
        case .quantity(let quantity):
            return quantity.value.boundary(isHigh: isHigh, digits: digits).map {
                .quantity(Quantity($0, quantity.unit))
            }
        default:
            guard let number = value.number else {
                throw value.mismatch(function.label, "a number, quantity, date, time or Period")
            }
            return number.boundary(isHigh: isHigh, digits: digits).map { .decimal($0) }
        }
    }
}
